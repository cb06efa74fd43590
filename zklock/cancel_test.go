package zklock_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// Waits end at random moments, thousands of times, and nothing is left.
func TestCancelledWaitsLeaveNoNode(t *testing.T) {
	t.Parallel()
	random := testkit.NewRandom(1)
	conn := connect(t, server.Addr, 20*time.Second)
	locks, other := client(t, server.Addr, 20*time.Second), client(t, server.Addr, 20*time.Second)
	for _, l := range []struct {
		name string
		of   func(c *pawl.Client, name string) pawl.Locker
	}{
		{fresh(), func(c *pawl.Client, name string) pawl.Locker { return c.FairMutex(name) }},
		{fresh(), func(c *pawl.Client, name string) pawl.Locker { return c.Semaphore(name, 2) }},
	} {
		var wg sync.WaitGroup
		for i := range 20 {
			c := locks
			if i%2 == 0 {
				c = other
			}
			wg.Go(func() {
				for range 50 {
					ctx, cancel := context.WithTimeout(t.Context(), random.Duration(4*time.Millisecond))
					lease, err := l.of(c, l.name).Lock(ctx)
					cancel()
					if err == nil {
						lease.Unlock()
					}
				}
			})
		}
		wg.Wait()
		testkit.Eventually(t, "no child is left", func() bool {
			return countLocks(childrenOf(t, conn, "/locks/"+l.name))+len(childrenOf(t, conn, "/locks/"+l.name+"/locks"))+len(
				childrenOf(t, conn, "/locks/"+l.name+"/leases")) == 0
		})
	}
}

// Callers who cancel faster than the server responds do not pile up requests without end.
func TestCancellingCallersDoNotPileUp(t *testing.T) {
	t.Parallel()
	proxy := testkit.StartProxy(t, server.Addr)
	locks := pawl.New(open(t, "zookeeper://"+proxy.Addr+"/locks", &zklock.Options{SessionTimeout: time.Minute}))
	defer locks.Close()
	m := locks.FairMutex("impatient")
	l, err := m.Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Unlock()
	proxy.Block(testkit.Down, true)
	defer proxy.Block(testkit.Down, false)
	for range 300 {
		ctx, stop := context.WithTimeout(t.Context(), 3*time.Millisecond)
		m.Lock(ctx)
		stop()
	}
	if n := len(childrenOf(t, connect(t, server.Addr, time.Minute), "/locks/impatient")); n > 150 {
		t.Errorf("%d of 300 who cancelled are in the queue", n)
	}
}

// An errgroup cancels its context with the first error, which may be pawl's error for another lock. It says nothing
// about the request in flight, whose node would block the name for as long as the session lives.
func TestCancelledWithTheErrorOfAnotherLock(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, time.Minute)
	for what, cause := range map[string]error{"held": &pawl.HeldError{Name: "other"}, "mismatch": pawl.ErrMismatch,
		"lost": &pawl.LostError{Name: "other", Err: driver.ErrNotDone}} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			name, returned := fresh(), make(chan struct{})
			makePersistent(t, conn, "/locks", "/locks/"+name)
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			locks := client(t, beforeFirst(t, zktest.Create, func() {
				cancel(cause)
				<-returned
			}), time.Minute)
			for ctx.Err() == nil { // on a busy machine a TryLock may time out before it creates its node
				locks.Mutex(name).TryLock(ctx)
			}
			close(returned)
			testkit.Eventually(t, "the node is created and deleted", func() bool {
				_, stat, err := conn.Get("/locks/" + name)
				return err == nil && stat.Cversion > 0 && stat.NumChildren == 0
			})
		})
	}
}
