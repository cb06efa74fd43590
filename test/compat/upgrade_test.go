package compat

import (
	"io"
	"log"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// excepted reports whether testdata/exceptions/COMMIT-processes.txt lists a scenario for the test
// TestProcesses/BACKEND/LAYOUT/COMMIT/DIRECTION.
func excepted(t *testing.T, old *tree, scenario string) bool {
	text, err := os.ReadFile(filepath.Join("testdata", "exceptions", old.commit+"-processes.txt"))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	matches := func(pattern, name string) bool {
		ok, err := path.Match(pattern, name)
		must(t, err)
		return ok
	}
	n := strings.Split(t.Name(), "/")
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] != "#" && matches(f[0], path.Join(n[1], n[2], n[4])) &&
			slices.ContainsFunc(f[1:], func(pattern string) bool { return matches(pattern, scenario) }) {
			return true
		}
	}
	return false
}

// upgrade has a process of a release with an earlier stored format store all that outlives it. The process exits, and
// after the steps of docs/internals/older-commits.md a new one must find all of it.
func upgrade(t *testing.T, l layout, release *tree, supported map[string]bool) {
	workingTree(t).command(t) // built before anything can expire
	old, now := l.connect(t, release, longTTL), l.connect(t, workingTree(t), longTTL)
	name, at := newName(), time.Now().Unix()-1

	var last response
	for range 3 {
		last = old.lock("mutex", name)
		old.unlock(last)
	}
	floor := time.Now().Add(24 * time.Hour).UnixMicro()
	if supported["raise"] {
		old.do(request{Op: "raise", Name: name + "raised", Token: floor})
	}
	var kept, ran []string
	for _, kind := range []string{"mutex", "fair", "write", "semaphore"} {
		if supported["min-hold"] && supported[kind] {
			old.unlock(old.do(request{Op: "lock", Kind: kind, Name: name + kind, Wait: timeout, MinHold: time.Hour}))
			kept = append(kept, kind)
		}
	}
	for _, op := range []string{"once", "tick", "cron"} {
		if supported[op] {
			if !old.do(request{Op: op, Name: name + op, Value: "first run", Token: at}).Ran {
				t.Fatalf("the old process did not run its %s", op)
			}
			ran = append(ran, op)
		}
	}
	old.kill()

	l.migrate(t, name)

	p := pair{T: t, second: now}
	p.ordered(last, now.lock("mutex", name))
	if supported["raise"] {
		p.ordered(response{Token: floor}, now.lock("mutex", name+"raised"))
	}
	for _, kind := range kept {
		now.refused(kind, name+kind)
	}
	for _, op := range ran {
		r := now.do(request{Op: op, Name: name + op, Value: "second run", Token: at})
		if op == "once" && r.Value != "first run" || r.Ran && time.Now().Unix() < at+60 { // a tick lasts a minute
			t.Errorf("VIOLATION: %s: the new process got %q (ran: %v)", op, r.Value, r.Ran)
		}
	}
}

// migrate takes the step that docs/internals/older-commits.md asks for after 6ad6850, for a layout in which the lock name was used.
func (l layout) migrate(t *testing.T, name string) {
	url, prefix := l.url, ""
	switch l.driver {
	case "zookeeper":
		conn, _, err := zk.Connect([]string{strings.TrimPrefix(url, "zk://")}, timeout,
			zk.WithLogger(log.New(io.Discard, "", 0)))
		must(t, err)
		defer conn.Close()
		if err := conn.Delete("/"+name, -1); err != zk.ErrNoNode { // the server may have been faster
			must(t, err)
		}
		return
	case "redis", "redis-plain", "redlock":
	case "go-redis", "redis-fenced":
		url = l.address
	case "redis-prefix":
		url, prefix = l.address, "app:"
	case "redis-plain-fenced":
		url = l.address + "?layout=plain"
	default:
		return
	}
	// Exit code 1 reports locks that are in use, as those of the tests that share the server are.
	if r := newShell(t, workingTree(t), url).run("migrate", "--prefix", prefix); r.code > 1 || r.code < 0 {
		t.Fatalf("pawl migrate: exit code %d: %s", r.code, r.stderr)
	}
}
