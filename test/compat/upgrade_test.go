package compat

import (
	"io"
	"log"
	"slices"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"
)

// TestStoredData has a process of each commit in writers store all that outlives it, on every backend and layout. The
// process exits, and after the migration of docs/operations/upgrading.md, if its format needs one, a new process must find all of it.
func TestStoredData(t *testing.T) {
	t.Parallel()
	eachLayout(t, writers, func(t *testing.T, backend string, l layout) {
		for _, r := range writers {
			if !slices.Contains(r.lacks, backend) {
				t.Run(r.commit, func(t *testing.T) { upgrade(t, l, r) })
			}
		}
	})
}

func upgrade(t *testing.T, l layout, r *release) {
	old := l.connect(t, r.tree(t), longTTL)
	supported, name := l.features(t, r), newName()
	var readers []func()
	var now *peer
	for _, d := range storedData {
		if !supported.all(d.needs) {
			continue
		}
		read := d.write(pair{T: t, layout: l, first: old, kinds: supported.kinds(), name: name + d.name})
		readers = append(readers, func() {
			t.Run(d.name, func(t *testing.T) { read(pair{T: t, layout: l, second: now.within(t), name: name + d.name}) })
		})
	}
	old.kill()

	if r == format1 {
		l.migrate(t, name+"tokens")
	}

	now = l.connect(t, workingTree(t), longTTL)
	for _, read := range readers {
		read()
	}
}

// migrate takes the step that docs/operations/upgrading.md asks for after stored format 1. On ZooKeeper, it does so for one name.
func (l layout) migrate(t *testing.T, name string) {
	url, args := l.url, []string{"migrate"}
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
		url, args = l.address, append(args, "--prefix", "app:")
	case "redis-plain-fenced":
		url = l.address + "?layout=plain"
	default:
		return
	}
	// Exit code 1 reports locks that are in use, as those of the tests that share the server are.
	if r := newShell(t, workingTree(t), url).run(args...); r.code > 1 || r.code < 0 {
		t.Fatalf("pawl migrate: exit code %d: %s", r.code, r.stderr)
	}
}
