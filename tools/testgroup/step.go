package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
)

// step is one call of go test. Its strings are lists, separated by white space.
type step struct {
	module   string // the directory of a module to test outside the workspace, or "" for the workspace
	packages string
	run      string // patterns of the tests to run; "" for all
	omit     string // patterns of tests that are left to another step
	race     bool
	flags    string // of go test
	env      string // NAME=VALUE, in which variables are expanded

	noServers bool // so a failure is never repeated
	maySkip   bool // some tests need a flag, or a certain release of Go
	asRoot    bool // for another user, sudo runs the test binary
}

// command returns a go command in the step's module.
func (s step) command(verb string, args ...string) *exec.Cmd {
	cmd := exec.Command("go", verb)
	if s.race {
		cmd.Args = append(cmd.Args, "-race")
	}
	cmd.Args = append(cmd.Args, args...)
	cmd.Dir = s.module
	cmd.Env = cmd.Environ()
	if s.module != "" {
		cmd.Env = append(cmd.Env, "GOWORK=off")
	}
	for v := range strings.FieldsSeq(s.env) {
		cmd.Env = append(cmd.Env, os.ExpandEnv(v))
	}
	cmd.Stderr = os.Stderr
	return cmd
}

// testArgs returns the arguments of go test.
func (s step) testArgs() []string {
	// -count=1, because the test cache does not see servers, nor files outside the module of a test. go vet is a
	// target of its own.
	args := []string{"-json", "-count=1", "-vet=off", "-timeout=25m"}
	if s.noServers { // Many of these tests sleep. A package with servers keeps a processor busy, as go test assumes.
		args = append(args, fmt.Sprint("-p=", 2*runtime.GOMAXPROCS(0)))
	}
	args = append(args, strings.Fields(s.packages)...)
	if s.run != "" {
		args = append(args, "-run="+expression(s.run))
	}
	if s.omit != "" {
		args = append(args, "-skip="+expression(s.omit))
	}
	return append(args, strings.Fields(s.flags)...)
}

// only returns the part of the step that lies within one top-level test.
func (s step) only(t test) step {
	subtests := ""
	for _, p := range patterns(s.run) {
		if p[:1].matches(t.name) {
			subtests = strings.Join(p[1:], "/")
			break
		}
	}
	s.packages = t.pkg
	s.run = strings.TrimSuffix(t.name+"/"+subtests, "/")
	return s
}

// pattern selects tests. It is written as for go test -run, with a regular expression for each level of subtests, but
// each must match a whole name. Of the patterns in a list, the first that matches a top-level test applies to it.
type pattern []string

func patterns(list string) (all []pattern) {
	for text := range strings.FieldsSeq(list) {
		all = append(all, strings.Split(text, "/"))
	}
	return all
}

// matches reports whether p selects the whole test with that name.
func (p pattern) matches(name string) bool {
	levels := strings.Split(name, "/")
	for i, want := range p {
		if i >= len(levels) || !regexp.MustCompile("^("+want+")$").MatchString(levels[i]) {
			return false
		}
	}
	return true
}

// expression translates a list of patterns for the flags -run and -skip.
func expression(list string) string {
	var all []string
	for _, p := range patterns(list) {
		all = append(all, "^("+strings.Join(p, ")$/^(")+")$")
	}
	return strings.Join(all, "|")
}
