// Pawlvet finds the classic mistakes in hand-written Redis locks and in uses of pawl.
//
//	pawlvet ./...
//	go vet -vettool="$(which pawlvet)" ./...
//
// Run pawlvet -help for the rules, and see https://github.com/pawl-lock/pawl/blob/main/docs/reference/pawlvet.md.
package main

import (
	"golang.org/x/tools/go/analysis/singlechecker"

	"github.com/pawl-lock/pawl/pawlvet/analyzer"
)

func main() { singlechecker.Main(analyzer.New()) }
