// Testgroup runs one of the groups of tests in groups.go, from the root of the repository, and prints their count. The
// Makefile calls it after it has installed the servers that the group needs.
//
//	testgroup GROUP [FLAG...]
//
// The flags are passed to go test. A group fails if a test fails or is skipped, or if a pattern selects no test.
//
// A test on a real server can miss a timeout on a busy machine, so it is named and repeated once. Nothing is repeated
// after a panic, a data race or a message with "VIOLATION:", because a retry would hide exactly the rare faults.
// On GitHub Actions, each repeat is also a warning of the run.
package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) < 2 || groups[os.Args[1]] == nil {
		names := strings.Join(slices.Sorted(maps.Keys(groups)), ", ")
		fmt.Fprintln(os.Stderr, "usage: testgroup GROUP [FLAG...]\nThe groups are", names)
		os.Exit(2)
	}
	name := os.Args[1]
	r := runner{out: os.Stdout, flags: os.Args[2:], sudo: os.Geteuid() > 0, onGitHub: os.Getenv("GITHUB_ACTIONS") == "true"}
	if !r.runGroup(name, groups[name]) {
		os.Exit(1)
	}
}
