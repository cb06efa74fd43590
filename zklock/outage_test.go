package zklock_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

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

// A server refuses a client that has seen a later zxid than its own.
func testRestoredServer(t *testing.T, s *zktest.Server) {
	d := open(t, url(s.Addr), &zklock.Options{SessionTimeout: 2 * time.Second})
	for range 20 {
		h, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Minute))
		release(t, d, h)
	}
	s.Kill()
	if err := os.RemoveAll(filepath.Join(s.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	restart(t, s)
	testkit.Eventually(t, "the client has a session again", func() bool {
		_, err := try(t, d, request(driver.Exclusive, fresh(), time.Second))
		return err == nil
	})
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

// A hold that has lost one of its permits is lost, and must not keep the others for the rest of the session.
func TestLostHoldReturnsItsOtherPermits(t *testing.T) {
	t.Parallel()
	conn, d := connect(t, server.Addr, time.Minute), open(t, url(server.Addr), nil)
	r := request(driver.Permits, fresh(), time.Hour)
	r.Permits, r.Limit = 3, 3
	h, _ := acquire(t, d, r)
	leases := "/locks/" + r.Name + "/leases"
	deleteAll(t, conn, leases+"/"+childrenOf(t, conn, leases)[0])
	wantIs(t, "Renew", d.Renew(t.Context(), []driver.Hold{h})[0], driver.ErrNotHeld)
	testkit.Eventually(t, "all permits are free", func() bool { return len(childrenOf(t, conn, leases)) == 0 })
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
