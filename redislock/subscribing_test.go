package redislock_test

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// A waiter's first Try queues, subscribes and tries again. If the server refuses that second request, Try must still
// report that the place is queued: otherwise the client never calls Leave, and the driver listens for it for ever.
func TestServerFillsUpWhileAWaiterSubscribes(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	holder := newContender(t, locktest.Open(t, s.URL, nil), driver.Exclusive, "orders").get()
	network := testkit.StartProxy(t, s.Addr)
	var full atomic.Bool
	network.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && bytes.Contains(data, []byte("\nSUBSCRIBE\r")) && !full.Load() {
			for queued := false; !queued && t.Context().Err() == nil; { // a slow first request may follow the SUBSCRIBE
				queued, _ = raw.Do(t.Context(), raw.B().Exists().Key("pawl:{orders}:line").Build()).AsBool()
			}
			raw.Do(t.Context(), raw.B().Arbitrary("CONFIG", "SET", "maxmemory", "1").Build())
			full.Store(true)
		}
		return testkit.Pass
	})
	waiter := newContender(t, locktest.Open(t, "redis://"+network.Addr, nil), driver.Exclusive, "orders")
	err := waiter.try()
	if n := number(t, raw, "ZCARD", "pawl:{orders}:line"); n != 1 || !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("Try left %d waiters in the queue and returned %v, want one and ErrHeld", n, err)
	}
	testkit.Eventually(t, "the server is full", full.Load)
	do(t, raw, "CONFIG", "SET", "maxmemory", "0")
	holder.release()
	waiter.acquireEventually().release()
}

// The first request of a waiter is sent twice, and its second one finds the result of the Once. No Leave follows that.
func TestOnceEndsWhileAWaiterSubscribes(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	runner := newContender(t, locktest.Open(t, s.URL, nil), driver.Once, "report").get()
	network := testkit.StartProxy(t, s.Addr)
	var cut atomic.Bool
	finish := sync.OnceFunc(func() {
		for queued := false; !queued && t.Context().Err() == nil; {
			queued, _ = raw.Do(t.Context(), raw.B().Exists().Key("pawl:{report}:line").Build()).AsBool()
		}
		runner.d.Release(t.Context(), runner.r.Hold, driver.End{Keep: time.Hour})
	})
	network.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && bytes.Contains(data, []byte("\nSUBSCRIBE\r")) {
			finish()
		}
		if w == testkit.Up && bytes.Contains(data, []byte("{report}")) && !cut.Swap(true) {
			return testkit.Cut
		}
		return testkit.Pass
	})
	waiter := newContender(t, locktest.Open(t, "redis://"+network.Addr, nil), driver.Once, "report")
	testkit.Eventually(t, "the result", func() bool { return errors.Is(waiter.try(), driver.ErrDone) })
	testkit.Retry(t, 20*time.Second, "the end of the subscription", func() error {
		if channels := list(t, raw, "PUBSUB", "CHANNELS", "pawl:client:*"); len(channels) > 0 {
			return fmt.Errorf("the driver listens on %q", channels)
		}
		return nil
	})
}
