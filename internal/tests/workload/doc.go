// Package workload generates random programs over pawl's public API, runs them, and checks what their callers saw.
//
// [Generate] draws a [Program] from a seed. A [Runner] executes it on the drivers of an [Environment], and records a
// [History]. [Check] finds the guarantees that a history violates, and [Shrink] makes a failing program smaller.
// To spread a program over real processes, each runs a [Part] of it, and [Journals] merges what they have recorded.
//
// The package knows no backend and no fault: the environment supplies both. It reads only the ordinary clock, so it runs
// in real time and in a testing/synctest bubble. docs/internals/simulator.md says how to extend it.
package workload
