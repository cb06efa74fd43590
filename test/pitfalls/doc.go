// Package pitfalls holds the programs of docs/pitfalls.md, as tests: each mistake is seen to do harm, and each remedy
// to work.
package pitfalls
