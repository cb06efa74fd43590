// Package sim runs the programs of internal/tests/workload in fake time, over pawl's real drivers and a simulated network.
//
// A backend (backends.go) is a set of simulated servers and the driver that reaches them. A fault (faults.go) changes
// the servers or the fate of messages. Everything random comes from the program's seed; with the overlay of
// tools/simoverlay, that includes the scheduling of goroutines. docs/internals/simulator.md has the commands.
package sim
