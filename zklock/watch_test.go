package zklock_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// The watch for a node's creation stays in the server and in the client library until the node is created.
func TestWatchesOfUnusedNamesAreBounded(t *testing.T) {
	t.Parallel()
	const limit = 1024
	p := proxied(t)
	d := open(t, url(p.Addr), nil)
	task.Each(make([]struct{}, limit+200), 32, func(int, struct{}) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if _, err := d.Watch(ctx, fresh()); err != nil {
			t.Error(err)
		}
	})
	if n := p.Counts()[zktest.Exists]; n > limit {
		t.Errorf("%d watches were set for names that never existed, want at most %d", n, limit)
	}

	name := fresh()
	ticks, err := d.Watch(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-ticks:
		t.Fatal("a tick although the name is unused")
	case <-time.After(2 * time.Second): // longer than a poll interval
	}
	p.Counts()
	acquire(t, open(t, url(server.Addr), nil), request(driver.Exclusive, name, time.Minute))
	select {
	case <-ticks:
	case <-time.After(testTimeout):
		t.Fatal("no tick for the first contender of a name beyond the limit")
	}
	if n := p.Counts()[zktest.GetChildren]; n > 100 {
		t.Errorf("%d listings: names are still polled after their watches have ended", n)
	}
}

// A watch of ZooKeeper fires once, so the driver has to set it again before it ticks.
func TestChangeJustAfterATickIsReported(t *testing.T) {
	t.Parallel()
	name, other := fresh(), open(t, url(server.Addr), nil)
	slow := beforeEach(t, zktest.GetChildren, func([]byte) { time.Sleep(200 * time.Millisecond) })
	ticks, err := open(t, url(slow), nil).Watch(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		acquire(t, other, request(driver.Read, name, time.Minute))
		select {
		case <-ticks:
		case <-time.After(testTimeout):
			t.Fatalf("no tick for reader %d", i+1)
		}
	}
}
