// Package results tests Once and OnceInTx with the types of real libraries as their results. It is a module of its own,
// outside the workspace:
//
//	cd test/results && GOWORK=off go test ./...
package results
