package zklock_test

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// Close ends no hold before its time, and leaves no node after it.
func TestCloseReleasesNothing(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	d := open(t, url(server.Addr), nil)
	held, kept := request(driver.Exclusive, fresh(), 2*time.Second), request(driver.Exclusive, fresh(), time.Minute)
	h, _ := acquire(t, d, kept)
	keptUntil := driver.Now().Add(2 * time.Second)
	if err := d.Release(t.Context(), h, driver.End{Keep: 2 * time.Second}); err != nil {
		t.Fatal(err)
	}
	_, g := acquire(t, d, held)
	begin := time.Now()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took > time.Second {
		t.Errorf("Close took %v", took)
	}
	other := open(t, url(server.Addr), nil)
	for name, until := range map[string]driver.Instant{held.Name: g.Sent.Add(g.TTL), kept.Name: keptUntil} {
		p, err := other.Enter(t.Context(), request(driver.Exclusive, name, time.Second))
		if err != nil {
			t.Fatal(err)
		}
		if _, err = p.Try(t.Context(), 1); err == nil && driver.Now() < until {
			t.Error("VIOLATION: a name that a closed driver has was granted")
		}
		if err := p.Leave(ctxFor(t, testTimeout)); err != nil { // on a slow machine it acquired the lock, or does not know
			t.Error(err)
		}
	}
	testkit.Eventually(t, "what the closed driver had is free", func() bool {
		return len(childrenOf(t, conn, "/locks/"+held.Name))+len(childrenOf(t, conn, "/locks/"+kept.Name)) == 0
	})
	if took := time.Since(begin); took > 25*time.Second { // the session would last for 30 s
		t.Errorf("that took %v", took)
	}
}

// TestCloseEndsTheSession if nothing is held, and lets it live otherwise.
func TestCloseEndsTheSession(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{})
	sessions := func() string {
		_, n, _ := strings.Cut(s.Ask("mntr"), "zk_global_sessions\t")
		n, _, _ = strings.Cut(n, "\n")
		return n
	}
	d := open(t, url(s.Addr), nil)
	h, _ := acquire(t, d, request(driver.Exclusive, "a", time.Minute))
	if n := sessions(); n != "1" {
		t.Fatalf("%q sessions while the driver is open, want 1", n)
	}
	if err := d.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	d.Close()
	if n := sessions(); n != "0" {
		t.Errorf("%q sessions after Close, want none", n)
	}
	d = open(t, url(s.Addr), nil)
	acquire(t, d, request(driver.Exclusive, "a", time.Minute))
	d.Close()
	conn := connect(t, s.Addr, 10*time.Second)
	if n := len(childrenOf(t, conn, "/locks/a")); n != 1 {
		t.Errorf("Close of a driver with a hold left %d nodes, want the hold's", n)
	}
}

// TestCloseEndsAllGoroutines: nothing of the driver, nor of its connection, runs after Close, once nothing is held. It
// runs alone.
func TestCloseEndsAllGoroutines(t *testing.T) {
	left := func() int {
		buf := make([]byte, 4<<20)
		n := 0
		for g := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
			ours := strings.Contains(g, "pawl/zklock.") || strings.Contains(g, "zklock/internal/session.") ||
				strings.Contains(g, "go-zookeeper/zk.")
			if ours && !strings.Contains(g, "testing.tRunner") {
				n++
			}
		}
		return n
	}
	for _, releases := range []bool{true, false} {
		d, other := open(t, url(server.Addr), nil), open(t, url(server.Addr), nil)
		name := fresh()
		h, _ := acquire(t, other, request(driver.Exclusive, name, time.Minute))
		r := request(driver.Exclusive, name, time.Minute)
		r.Wait = true
		p, err := d.Enter(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Try(t.Context(), 1)
		wantIs(t, "Try for a held name", err, driver.ErrHeld)
		if _, err := d.Watch(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if err := p.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		short, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Second))
		if releases {
			if err := d.Release(t.Context(), short, driver.End{}); err != nil {
				t.Fatal(err)
			}
		}
		d.Close()
		if err := other.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		other.Close()
		testkit.Eventually(t, "all goroutines have ended", func() bool { return left() == 0 })
	}
}
