// Testguard runs go test -json for gotestsum --raw-command, and stops gotestsum from repeating a run in which a safety
// check failed.
//
//	testguard 'PACKAGE...' [FLAG...]
//
// A test that misses a timeout on a busy machine may be repeated. A test that fails with a panic, a data race or a
// message that contains "VIOLATION:" may not, because a retry would hide exactly the rare faults. Testguard then exits
// with status 3, which makes gotestsum fail the run.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
)

const exitUnsafe = 3

var unsafeOutput = regexp.MustCompile(`VIOLATION:|WARNING: DATA RACE|race detected during execution|^\s*(panic|fatal error): `)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: testguard 'PACKAGE...' [FLAG...]")
		os.Exit(2)
	}
	status, err := run(goTestArgs(os.Args[1], os.Args[2:]))
	if err != nil {
		fmt.Fprintln(os.Stderr, "testguard:", err)
		status = 2
	}
	os.Exit(status)
}

// goTestArgs returns the arguments of the go command. To repeat a test, gotestsum appends -test.run and the test's
// package to the flags; that package then replaces the list.
func goTestArgs(packages string, flags []string) []string {
	args := []string{"test", "-json"}
	if n := len(flags); n >= 2 && strings.HasPrefix(flags[n-2], "-test.run=") {
		return append(args, flags...)
	}
	return append(append(args, flags...), strings.Fields(packages)...)
}

// run runs the go command and returns the status to exit with.
func run(args []string) (int, error) {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	failures, err := unsafeFailures(io.TeeReader(events, os.Stdout))
	if err != nil {
		return 0, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	var exit *exec.ExitError
	if err := cmd.Wait(); err != nil && !errors.As(err, &exit) {
		return 0, err
	}
	for _, f := range failures {
		fmt.Fprintln(os.Stderr, "safety failure, not repeated:", f)
	}
	if len(failures) > 0 {
		return exitUnsafe, nil
	}
	return cmd.ProcessState.ExitCode(), nil
}

// unsafeFailures reads the events of go test -json and describes the safety failures among them. The output of a test
// that passes does not count: the suites' own tests provoke violations on purpose.
func unsafeFailures(events io.Reader) ([]string, error) {
	type test struct{ pkg, name string }
	suspects := map[test]string{} // the first unsafe line of each unfinished test
	var failures []string
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e struct{ Action, Package, Test, Output string }
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			continue // not an event; gotestsum reports it
		}
		current := test{e.Package, e.Test}
		switch e.Action {
		case "output":
			if suspects[current] == "" && unsafeOutput.MatchString(e.Output) {
				suspects[current] = strings.TrimSpace(e.Output)
			}
		case "pass", "skip":
			delete(suspects, current)
		case "fail":
			// A test that crashes its process has no result of its own: it fails with its package.
			for t, line := range suspects {
				if t == current || e.Test == "" && t.pkg == e.Package {
					failures = append(failures, fmt.Sprintf("%s %s: %s", t.pkg, t.name, line))
					delete(suspects, t)
				}
			}
		}
	}
	return failures, lines.Err()
}
