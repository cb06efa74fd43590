package redislock_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Who attaches a hold listens on the channel of its client, but no longer than the hold lives.
func TestAttachStopsListening(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	first, second, raw := locktest.Open(t, s.URL, nil), locktest.Open(t, s.URL, nil), connect(t, s)
	a := newContender(t, first, driver.Exclusive, "a").get()
	first.Close()
	if _, err := second.Attach(t.Context(), a.r); err != nil {
		t.Fatal(err)
	}
	if err := second.Release(t.Context(), a.r.Hold, driver.End{}); err != nil {
		t.Fatal(err)
	}
	if _, err := second.Attach(t.Context(), a.r); !errors.Is(err, driver.ErrNotHeld) {
		t.Fatalf("%sAttach of what is over: %v", testkit.ViolationIf(err == nil), err)
	}
	testkit.Eventually(t, "nobody listens", func() bool {
		reply := do(t, raw, "PUBSUB", "CHANNELS")
		channels, err := reply.ToArray()
		return err == nil && len(channels) == 0
	})
}

// Who has attached a hold learns after a reconnection that it ended meanwhile.
func TestAttachChecksAfterAReconnect(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	r, raw := newContender(t, locktest.Open(t, s.URL, nil), driver.Exclusive, "a").get().r, connect(t, s)
	var lost atomic.Bool
	r.TTL, r.Notify = time.Hour, func(s driver.Signal) { lost.Store(s == driver.Lost) }
	if _, err := locktest.Open(t, s.URL, nil).Attach(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	do(t, raw, "DEL", "pawl:{a}")
	do(t, raw, "CLIENT", "KILL", "TYPE", "pubsub")
	testkit.Eventually(t, "the loss is told", lost.Load)
}
