package zklock_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// TestMinimumHold keeps the name held after Unlock, in the place of the hold.
func TestMinimumHold(t *testing.T) {
	t.Parallel()
	locks, other := client(t, server.Addr, 20*time.Second), client(t, server.Addr, 20*time.Second)
	name := fresh()
	begin := time.Now()
	lease, err := locks.With(pawl.Options{MinHold: time.Second}).Mutex(name).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := lease.Unlock(); err != nil {
		t.Fatal(err)
	}
	next, err := other.Mutex(name).Lock(ctxFor(t, testTimeout))
	if err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took < 990*time.Millisecond {
		t.Errorf("VIOLATION: the name was free after %v, want a second", took)
	}
	if next.Token() <= lease.Token() {
		t.Errorf("VIOLATION: token %d follows %d", next.Token(), lease.Token())
	}
	next.Unlock()
}

// TestMinimumHoldShowsNobody whom the old hold's ID could end, and an operator can end it.
func TestMinimumHoldShowsNobody(t *testing.T) {
	t.Parallel()
	d := open(t, url(server.Addr), nil)
	h, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Minute))
	if err := d.Release(t.Context(), h, driver.End{Keep: time.Hour}); err != nil {
		t.Fatal(err)
	}
	r, err := d.Inspect(t.Context(), h.Name)
	if err != nil || len(r.Holds) != 1 || r.Holds[0].ID == h.ID {
		t.Fatalf("a kept name shows %+v, %v", r, err)
	}
	other := open(t, url(server.Addr), nil)
	if err := other.Release(t.Context(), r.Holds[0].Hold, driver.End{}); err != nil {
		t.Errorf("an operator frees a kept name: %v", err)
	}
	acquire(t, other, request(driver.Exclusive, h.Name, time.Minute))
}

// The release was applied, its response was lost, and the client never repeated it.
func TestMinHoldWithALostResponse(t *testing.T) {
	t.Parallel()
	conn, p := connect(t, server.Addr, time.Minute), proxied(t)
	d := open(t, url(p.Addr), nil)
	h, _ := acquire(t, d, request(driver.Exclusive, fresh(), 2*time.Second))
	p.CutReply(zktest.Multi)
	if err := d.Release(t.Context(), h, driver.End{Keep: time.Second}); err == nil {
		t.Fatal("Release without a response succeeds")
	}
	testkit.Eventually(t, "the minimum hold ends", func() bool { return len(childrenOf(t, conn, "/locks/"+h.Name)) == 0 })
}

// By the time that the client repeats such a release, the minimum hold may be over.
func TestMinHoldEndsWithARepeatedRelease(t *testing.T) {
	t.Parallel()
	conn, p := connect(t, server.Addr, time.Minute), proxied(t)
	d := open(t, url(p.Addr), nil)
	h, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Hour))
	p.CutReply(zktest.Multi)
	if err := d.Release(t.Context(), h, driver.End{Keep: time.Millisecond}); err == nil {
		t.Fatal("Release without a response succeeds")
	}
	testkit.Eventually(t, "the repeated release has a result", func() bool {
		err := d.Release(t.Context(), h, driver.End{})
		return err == nil || errors.Is(err, driver.ErrNotHeld)
	})
	if left := childrenOf(t, conn, "/locks/"+h.Name); len(left) > 0 {
		t.Errorf("these nodes are left: %q", left)
	}
}

// Servers give every session its full timeout again when they start, so a session survives an outage of any length.
func testMinHoldAcrossOutage(t *testing.T, s *zktest.Server) {
	d := open(t, url(s.Addr), &zklock.Options{SessionTimeout: session})
	h, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Minute))
	if err := d.Release(t.Context(), h, driver.End{Keep: 500 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	s.Kill()
	time.Sleep(session + 3*time.Second)
	restart(t, s)
	conn := connect(t, s.Addr, time.Minute)
	testkit.Eventually(t, "the minimum hold ends", func() bool { return len(childrenOf(t, conn, "/locks/"+h.Name)) == 0 })
}
