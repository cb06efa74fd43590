package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

var unsafeOutput = regexp.MustCompile(`(?m)VIOLATION:|WARNING: DATA RACE|race detected during execution|^\s*(panic|fatal error): `)

// progressLine matches the lines with which go test announces a test.
var progressLine = regexp.MustCompile(`(?m)^=== .*\n`)

// test identifies a test or a subtest. Without a name it is the package itself.
type test struct{ pkg, name string }

func (t test) String() string {
	return strings.TrimSpace(strings.Replace(t.pkg, "github.com/pawl-lock/pawl", "pawl", 1) + " " + t.name)
}

// topLevel returns the test function that t belongs to.
func (t test) topLevel() test {
	t.name, _, _ = strings.Cut(t.name, "/")
	return t
}

// event is a line of go test -json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// results are the outcomes of one call of go test.
type results struct {
	out      io.Writer         // receives a line for each package, and the output of each failure
	running  map[test][]string // the output of each test and package that has not ended
	outcomes map[test]string   // "pass", "fail" or "skip". A package is here only if it failed outside its tests
	failures map[test]string   // the output of each test function that failed, with that of its failed subtests
	final    bool              // a failure must not be repeated
}

// read processes the events of go test until their end.
func (r *results) read(events io.Reader) error {
	for in := json.NewDecoder(events); in.More(); {
		var e event
		if err := in.Decode(&e); err != nil {
			return err
		}
		t := test{e.Package, e.Test}
		switch e.Action {
		case "build-output":
			fmt.Fprint(r.out, e.Output)
		case "output":
			r.running[t] = append(r.running[t], e.Output)
		case "pass", "fail", "skip":
			if t.name == "" {
				r.endPackage(t, e)
			} else {
				r.endTest(t, e.Action)
			}
		}
	}
	return nil
}

func (r *results) endTest(t test, outcome string) {
	if r.outcomes[t] != "fail" { // With -count, a test ends several times.
		r.outcomes[t] = outcome
	}
	if outcome == "fail" { // The output of a test that passes does not count: some provoke violations on purpose.
		r.showFailure(t)
	}
	delete(r.running, t)
}

func (r *results) endPackage(pkg test, e event) {
	if e.Action == "pass" {
		fmt.Fprintf(r.out, "ok  %s (%.0f s)\n", pkg, e.Elapsed)
	}
	if e.Action != "fail" {
		return
	}
	for t := range r.running {
		if t.pkg == pkg.pkg && t != pkg && r.outcomes[t] == "" { // The process died, so the later tests never ran.
			r.endTest(t, "fail")
			r.final = true
		}
	}
	explained := slices.ContainsFunc(r.with("fail"), func(t test) bool { return t.pkg == pkg.pkg })
	if !explained {
		r.outcomes[pkg] = "fail"
		r.final = true
	}
	r.showFailure(pkg)
}

// showFailure prints the output of t, and notes whether that forbids a retry.
func (r *results) showFailure(t test) {
	text := strings.Join(r.running[t], "")
	fmt.Fprint(r.out, text)
	r.failures[t.topLevel()] += progressLine.ReplaceAllString(text, "")
	if unsafeOutput.MatchString(text) {
		r.final = true
	}
}

// with returns the tests that have an outcome, in order.
func (r *results) with(outcome string) (tests []test) {
	for t, got := range r.outcomes {
		if got == outcome {
			tests = append(tests, t)
		}
	}
	slices.SortFunc(tests, func(a, b test) int { return cmp.Or(cmp.Compare(a.pkg, b.pkg), cmp.Compare(a.name, b.name)) })
	return tests
}

// has reports whether a test that p selects has run.
func (r *results) has(p pattern) bool {
	for t := range r.outcomes {
		if p.matches(t.name) {
			return true
		}
	}
	return false
}
