package redlock_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/testkit"
)

// A member's driver keeps a waiter, and its subscription, until Leave. But a Leave that reached the member could delete
// the vote of the process that has attached the hold.
func TestDetachLeavesPlacesWithoutARequest(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, quorum, *wire){
		"unanswered": func(_ *testing.T, _ quorum, w *wire) { w.set(mute) },
		"refused":    func(t *testing.T, q quorum, _ *wire) { get(t, q[2].Share()) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q := backends(3)
				var leaves atomic.Int32
				c, wires := q.node(t, ownLayout)
				third := wires[2]
				third.Faulty.Fault = func(ctx context.Context, call testkit.Call) error {
					if call.Method != "Leave" {
						return third.fault(ctx, call)
					}
					leaves.Add(1)
					if ctx.Err() == nil {
						t.Error("VIOLATION: a Leave is sent for a hold that another process may have attached")
					}
					return call.Send(ctx)
				}
				prepare(t, q, third)
				l, err := c.Mutex("n").Lock(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				ticket, err := l.Detach()
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(5 * time.Second)
				if n := leaves.Load(); n != 1 {
					t.Errorf("%d calls of Leave, want 1", n)
				}
				keepsAfterAttach(t, c, ticket)
				if n := q.holds("n"); n > 0 {
					t.Errorf("%d members still have a hold", n)
				}
			})
		})
	}
}

// keepsAfterAttach attaches a hold, keeps it for several TTLs, and releases it.
func keepsAfterAttach(t *testing.T, c *pawl.Client, ticket string) {
	t.Helper()
	l, err := c.Attach(t.Context(), ticket)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * l.TTL())
	if err := l.Unlock(); err != nil {
		t.Error(err)
	}
	time.Sleep(time.Second)
}
