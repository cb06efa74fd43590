package zklock_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestRewrittenResultLeavesNoNodes(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	conn, d := connect(t, server.Addr, time.Minute), open(t, "zookeeper://"+server.Addr+root, nil)
	wantNodes := func(want int) {
		t.Helper()
		var entries []string
		for _, bucket := range childrenOf(t, conn, root+"/%expiry") {
			entries = append(entries, childrenOf(t, conn, root+"/%expiry/"+bucket)...)
		}
		if nodes := childrenOf(t, conn, root+"/@job:a"); len(nodes) != want || len(entries) != want {
			t.Errorf("the name has the nodes %q and the index %q, want %d of each", nodes, entries, want)
		}
	}
	for i := range 10 {
		if err := d.PutResult(t.Context(), "@job:a", fmt.Append(nil, i), time.Duration(1+i%3)*time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	wantNodes(1)

	r, err := d.Result(t.Context(), "@job:a")
	if err != nil {
		t.Fatal(err)
	}
	r.Remaining += 24 * time.Hour // as if the writer's clock differed, so that its entry is in another bucket
	if err := d.DeleteResult(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	wantNodes(0)
}

// PutResult has read the result before it expired, and replaces it just before a contender deletes it.
func TestResultThatIsReplacedAsItExpiresStaysInForce(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	paused, resume, stored := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	finish := sync.OnceValue(func() error {
		close(resume)
		return <-stored
	})
	writer := open(t, "zookeeper://"+beforeFirst(t, zktest.Multi, func() {
		close(paused)
		<-resume
	})+root, nil)
	contender := open(t, "zookeeper://"+beforeFirst(t, zktest.Delete, func() { finish() })+root, nil)

	// This result has a window of 500 ms and no entry in the index, so no sweep deletes it.
	makePersistent(t, connect(t, server.Addr, time.Minute), root, root+"/a",
		root+"/a/_c_0f1e2d3c-4b5a-4678-9abc-000000000000-1.done500-lock-0000000000")
	go func() { stored <- writer.PutResult(t.Context(), "a", []byte("new"), time.Hour) }()
	select {
	case <-paused:
	case err := <-stored:
		t.Fatalf("PutResult has ended early: %v", err)
	}
	time.Sleep(550 * time.Millisecond)

	_, err := try(t, contender, request(driver.Once, "a", time.Minute))
	if err := finish(); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(err, driver.ErrHeld) { // On a slow machine PutResult has found the result expired, and held the name.
		wantIs(t, "a Once whose name has a new result", err, driver.ErrDone)
	}
}
