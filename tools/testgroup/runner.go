package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// maxRetries is the number of failed test functions in a step that a busy machine can explain.
const maxRetries = 10

// runner runs the steps of a group, and adds up their results.
type runner struct {
	out      io.Writer
	flags    []string // the user's, for go test
	sudo     bool     // the user is not root
	onGitHub bool     // each repeat is also a warning of the workflow run

	passed, skipped int
	failures        []string
	repeated        []test
}

// runGroup reports whether the group has passed.
func (r *runner) runGroup(name string, steps []step) bool {
	start := time.Now()
	for _, s := range steps {
		if err := r.runStep(s); err != nil {
			r.fail("%v", err)
		}
	}
	if r.passed == 0 && len(r.failures) == 0 {
		r.fail("no test has run")
	}
	fmt.Fprintf(r.out, "\n%s took %v\n", name, time.Since(start).Round(time.Second))
	for _, t := range r.repeated {
		fmt.Fprintln(r.out, "repeated once:", t)
	}
	for _, f := range r.failures {
		fmt.Fprintln(r.out, "FAILED:", f)
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.passed, len(r.failures), r.skipped)
	return len(r.failures) == 0
}

func (r *runner) fail(format string, args ...any) {
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

func (r *runner) runStep(s step) error {
	if s.env != "" {
		fmt.Fprintln(r.out, "with", s.env)
	}
	if err := r.compile(s); err != nil {
		return fmt.Errorf("compiling: %w", err)
	}
	if s.asRoot && r.sudo {
		fmt.Fprintf(r.out, "Running %s in %s with sudo, since they need root.\n", s.run, s.packages)
		s.flags += " -exec=sudo"
	}
	got, err := r.goTest(s)
	if err != nil {
		return err
	}
	if !s.noServers {
		if err := r.repeat(s, got); err != nil {
			return err
		}
	}
	r.count(s, got)
	return nil
}

// compile fills the build cache, so that no test in real time has to compete with the compiler.
func (r *runner) compile(s step) error {
	if len(r.flags) > 0 || s.flags != "" { // They may change what go test compiles.
		return nil
	}
	return s.command("list", append([]string{"-test", "-export"}, strings.Fields(s.packages)...)...).Run()
}

// goTest returns an error only if go test has failed without naming a test or a package.
func (r *runner) goTest(s step) (*results, error) {
	cmd := s.command("test", append(s.testArgs(), r.flags...)...)
	events, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	got := &results{out: r.out, running: map[test][]string{}, outcomes: map[test]string{}, failures: map[test]string{}}
	if err := got.read(events); err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	if err := cmd.Wait(); err != nil && len(got.with("fail")) == 0 {
		return nil, fmt.Errorf("go test: %w", err)
	}
	return got, nil
}

// repeat runs each failed test function again, and replaces its outcomes. It never repeats a subtest alone, because a
// test may have left out other subtests after that failure.
func (r *runner) repeat(s step, got *results) error {
	failed := slices.DeleteFunc(got.with("fail"), func(t test) bool { return t != t.topLevel() })
	if got.final || len(failed) > maxRetries || r.userSelects() {
		return nil
	}
	for _, t := range failed {
		fmt.Fprintln(r.out, "repeating", t)
		if r.onGitHub {
			warnOfRepeat(r.out, t, got.failures[t])
		}
		r.repeated = append(r.repeated, t)
		again, err := r.goTest(s.only(t))
		if err != nil {
			return err
		}
		maps.DeleteFunc(got.outcomes, func(sub test, _ string) bool { return sub != t && sub.topLevel() == t })
		maps.Copy(got.outcomes, again.outcomes)
	}
	return nil
}

// count adds the results of a step to those of the group.
func (r *runner) count(s step, got *results) {
	r.passed += len(got.with("pass"))
	for _, t := range got.with("fail") {
		r.fail("%s", t)
	}
	for _, t := range got.with("skip") {
		r.skipped++
		if !s.maySkip {
			r.fail("%s was skipped", t)
		}
	}
	// Only a run shows the names of subtests. Test functions differ between systems, so groups_test.go checks those.
	for _, p := range patterns(s.run) {
		if len(p) > 1 && !got.has(p) && !r.userSelects() {
			r.fail("no test matches %s", strings.Join(p, "/"))
		}
	}
}

// userSelects reports whether the user's flags may leave out tests that a step selects.
func (r *runner) userSelects() bool {
	return slices.ContainsFunc(r.flags, regexp.MustCompile(`^--?(test\.)?(run|skip|failfast)\b`).MatchString)
}
