package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// flaky has a test that runs the given statement in its first run only, and passes when it is repeated.
const flaky = `package flaky

import (
	"os"
	"testing"
)

func TestFlaky(t *testing.T) {
	t.Run("sub", func(t *testing.T) {
		if _, err := os.Stat("ran"); err == nil {
			return
		}
		os.WriteFile("ran", nil, 0o600)
		%s
	})
}

func TestSound(t *testing.T) {}
`

// inFlakyModule returns s for a new module with the package flaky.
func inFlakyModule(t *testing.T, s step, statement string) step {
	s.module, s.packages = t.TempDir(), "."
	for name, text := range map[string]string{
		"go.mod": "module flaky\n\ngo 1.27\n", "flaky_test.go": fmt.Sprintf(flaky, statement),
	} {
		if err := os.WriteFile(filepath.Join(s.module, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestOutcomeOfAGroup(t *testing.T) {
	const timeout = `t.Error("no reply within 5s")`
	for _, c := range []struct {
		name, statement  string
		step             step
		flags            []string
		passes, repeated bool
		want             string
	}{
		{name: "timeout", statement: timeout, passes: true, repeated: true, want: "3 passed, 0 failed, 0 skipped\n"},
		{name: "timeout in a selected subtest", statement: timeout, step: step{run: "TestFl.*/sub"},
			passes: true, repeated: true, want: "2 passed, 0 failed"},
		{name: "timeout twice", statement: `os.Remove("ran"); ` + timeout, repeated: true, want: "1 passed, 2 failed"},
		{name: "timeout without a server", statement: timeout, step: step{noServers: true}, want: "no reply within 5s"},
		{name: "timeout that ends the run", statement: timeout, flags: []string{"-failfast"}, want: "0 passed"},
		{name: "provoked violation", statement: `t.Log("VIOLATION: two holders")`, passes: true, want: "3 passed"},
		{name: "violation", statement: `t.Error("VIOLATION: two holders")`, want: "FAILED: flaky TestFlaky/sub"},
		{name: "panic", statement: `go panic("crash"); select {}`, want: "panic: crash"},
		{name: "exit", statement: `os.Exit(1)`, want: "FAILED: flaky TestFlaky"},
		{name: "data race", statement: `t.Error("child process:\nWARNING: DATA RACE")`, want: "DATA RACE"},
		{name: "skip", statement: `t.SkipNow()`, want: "TestFlaky/sub was skipped"},
		{name: "build error", statement: `missing()`, step: step{flags: "-short"}, want: "undefined: missing"},
		{name: "omitted", statement: timeout, step: step{omit: "TestFlaky"}, passes: true, want: "1 passed"},
		{name: "no such test", step: step{run: "TestFl"}, want: "no test has run"},
		{name: "no such subtest", step: step{run: "TestFlaky/other"}, want: "no test matches TestFlaky/other"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := inFlakyModule(t, c.step, c.statement)
			var out strings.Builder
			r := runner{out: &out, flags: c.flags}
			passed := r.runGroup("group", []step{s})
			repeated := strings.Contains(out.String(), "repeated once: flaky TestFlaky\n")
			if passed != c.passes || repeated != c.repeated || !strings.Contains(out.String(), c.want) {
				t.Errorf("passed %v and repeated %v, want %v and %v with %q:\n%s", passed, repeated, c.passes, c.repeated, c.want, &out)
			}
		})
	}
}

func TestRepeatIsAWarningOnGitHub(t *testing.T) {
	const start = `^::warning title=Repeated test::flaky TestFlaky failed and was repeated:%0A +flaky_test.go:\d+: `
	for _, c := range []struct {
		name, statement string
		onGitHub        bool
		want            string // a pattern for all workflow commands
	}{
		{"escaped", `t.Error("only 5%0A of\r\nall")`, true, start + `only 5%250A of%0D%0A +all%0A.*FAIL: TestFlaky .*\n$`},
		{"long", `t.Errorf("%3000s", "end")`, true, start + ` +…\n$`},
		{"violation", `t.Error("VIOLATION: two holders")`, true, `^$`},
		{"no failure", ``, true, `^$`},
		{"elsewhere", `t.Error("no reply")`, false, `^$`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			r := runner{out: &out, onGitHub: c.onGitHub}
			r.runGroup("group", []step{inFlakyModule(t, step{}, c.statement)})
			commands := strings.Join(regexp.MustCompile(`(?m)^::.*\n`).FindAllString(out.String(), -1), "")
			if !regexp.MustCompile(c.want).MatchString(commands) {
				t.Errorf("got the commands %q, want a match of %q", commands, c.want)
			}
		})
	}
}

// The program sudo is a model here, which only notes that it was called.
func TestStepAsRootUsesSudo(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "sudo"), []byte("#!/bin/sh\nBY_SUDO=1 exec \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	const needsSudo = `if os.Getenv("BY_SUDO") == "" { t.Error("not root") }`
	for _, c := range []struct{ asRoot, sudo, used bool }{{true, true, true}, {true, false, false}, {false, true, false}} {
		var out strings.Builder
		r := runner{out: &out, sudo: c.sudo}
		passed := r.runGroup("group", []step{inFlakyModule(t, step{noServers: true, asRoot: c.asRoot}, needsSudo)})
		if announced := strings.Contains(out.String(), "with sudo"); passed != c.used || announced != c.used {
			t.Errorf("%+v: passed %v, announced %v:\n%s", c, passed, announced, &out)
		}
	}
}
