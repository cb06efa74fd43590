//go:build linux

package main

import (
	"os"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// The root does not exist yet, and the operator's nodes are private. The server keeps whatever the exercise creates.
func TestExerciseDoesNotShutAnApplicationOutOfZooKeeper(t *testing.T) {
	t.Parallel()
	addr := zktest.Start(t, zktest.Config{Java: []string{"-Dznode.container.checkIntervalMs=3600000"}}).Addr
	operator := &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=zk://operator:password@" + addr + "/locks"}}
	app := &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=zk://" + addr + "/locks"}}
	checkExercise(t, operator)
	app.start("run", "report", "--", "true").wantCode(0)

	p := operator.start("doctor", "--exercise", "--json")
	testkit.Eventually(t, "locks are held", func() bool { return strings.Contains(p.err.String(), "trying notification") })
	wantNoLocks(t, app)
	p.Process.Signal(os.Interrupt)
	p.wantCode(130)
}
