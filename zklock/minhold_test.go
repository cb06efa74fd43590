package zklock_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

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

// endSession makes the servers end the sessions of a driver, as they do after its process has exited. It returns when they
// have. The driver cannot reach them afterwards.
func endSession(t *testing.T, d *zklock.Driver, p *zktest.Proxy, conn *zk.Conn) {
	t.Helper()
	witness, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Hour))
	p.Close()
	testkit.Eventually(t, "the session ends", func() bool { return len(childrenOf(t, conn, "/locks/"+witness.Name)) == 0 })
}

var minHoldKinds = []driver.Kind{driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Leader, driver.Permits}

// conflicting returns a request that a minimum hold from keep excludes.
func conflicting(kind driver.Kind, name string) driver.Request {
	if kind == driver.Read {
		kind = driver.Write
	}
	r := request(kind, name, time.Minute)
	if kind == driver.Permits {
		r.Limit = 2
	}
	return r
}

// keep leaves a minimum hold of a new name. That of a semaphore has both of its permits.
func keep(t *testing.T, d *zklock.Driver, kind driver.Kind, duration time.Duration) driver.Hold {
	t.Helper()
	r := request(kind, fresh(), time.Minute)
	if kind == driver.Permits {
		r.Permits, r.Limit = 2, 2
	}
	h, _ := acquire(t, d, r)
	if err := d.Release(t.Context(), h, driver.End{Keep: duration}); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestMinHoldOutlastsItsSession(t *testing.T) {
	t.Parallel()
	conn, p := connect(t, server.Addr, time.Minute), proxied(t)
	d := open(t, url(p.Addr), &zklock.Options{SessionTimeout: session})
	var kept []driver.Hold
	for _, kind := range minHoldKinds {
		kept = append(kept, keep(t, d, kind, time.Hour))
	}
	endSession(t, d, p, conn)

	other := open(t, url(server.Addr), nil)
	for _, h := range kept {
		_, err := try(t, other, conflicting(h.Kind, h.Name))
		wantIs(t, "a minimum hold of "+h.Kind.String(), err, driver.ErrHeld)
		_, err = other.Result(t.Context(), h.Name)
		wantIs(t, "its result", err, driver.ErrNotHeld)

		r, err := other.Inspect(t.Context(), h.Name)
		if err != nil || len(r.Holds) != 1 {
			t.Fatalf("%s: Inspect: %+v, %v", h.Kind, r, err)
		}
		if by := r.Holds[0]; by.Permits != h.Permits || by.Remaining < 50*time.Minute || by.Remaining > time.Hour {
			t.Errorf("%s: Inspect shows %+v", h.Kind, by)
		}
		if h.Kind == driver.Read {
			reader, _ := acquire(t, other, request(driver.Read, h.Name, time.Minute))
			release(t, other, reader)
		}

		release(t, other, r.Holds[0].Hold) // an operator's force-release
		if next, _ := acquire(t, other, conflicting(h.Kind, h.Name)); next.Token <= h.Token {
			t.Errorf("VIOLATION: %s: token %d follows %d", h.Kind, next.Token, h.Token)
		}
	}
}

// Nobody is left to delete such a minimum hold on time. The test has its own server, on which no other driver sweeps.
func TestMinHoldOfADeadProcessEnds(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{})
	conn, p := connect(t, s.Addr, time.Minute), zktest.StartProxy(t, s.Addr)
	d, other := open(t, url(p.Addr), &zklock.Options{SessionTimeout: session}), open(t, url(s.Addr), nil)

	const duration = 3 * session
	var tried, reused, unused []driver.Hold
	for _, kind := range minHoldKinds {
		tried = append(tried, keep(t, d, kind, duration))
		reused = append(reused, keep(t, d, kind, duration))
		unused = append(unused, keep(t, d, kind, duration))
	}
	begin := time.Now()
	mutex, semaphore := keep(t, d, driver.Exclusive, duration), keep(t, d, driver.Permits, duration)
	endSession(t, d, p, conn)

	locks := client(t, s.Addr, time.Minute)
	var waiters sync.WaitGroup
	for _, lock := range []pawl.Locker{locks.Mutex(mutex.Name), locks.Semaphore(semaphore.Name, 2)} {
		waiters.Go(func() {
			if _, err := lock.Lock(ctxFor(t, duration+testTimeout)); err != nil {
				t.Error(err)
			} else if took := time.Since(begin); took < duration {
				t.Errorf("VIOLATION: the name was free after %v, want %v", took, duration)
			}
		})
	}
	waiters.Wait()

	for _, h := range tried {
		if r, err := other.Inspect(t.Context(), h.Name); err != nil || len(r.Holds) > 0 {
			t.Errorf("%s: an expired minimum hold is shown: %+v, %v", h.Kind, r, err)
		}
		acquire(t, other, conflicting(h.Kind, h.Name))
	}
	for _, h := range reused { // as another kind
		kind := driver.Permits
		if h.Kind == driver.Permits {
			kind = driver.Exclusive
		}
		acquire(t, other, request(kind, h.Name, time.Minute))
	}

	keep(t, other, driver.Exclusive, time.Hour) // This makes the driver sweep.
	testkit.Eventually(t, "only the entry of the live minimum hold is left", func() bool {
		return len(childrenOf(t, conn, "/locks/%expiry")) == 1
	})
	for _, h := range unused {
		left := slices.Concat(childrenOf(t, conn, "/locks/"+h.Name), childrenOf(t, conn, "/locks/"+h.Name+"/leases"))
		if slices.ContainsFunc(left, func(child string) bool { return strings.HasPrefix(child, "_c_") }) {
			t.Errorf("%s: these nodes are left: %q", h.Kind, left)
		}
	}
}

// Other libraries never delete a node, so a minimum hold is persistent only if it has to be, and is deleted on time.
func TestMinHoldLetsOtherLibrariesIn(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, time.Minute)
	root := "/" + fresh() // Its entry in the index would make the drivers of other tests sweep.
	d := open(t, "zookeeper://"+server.Addr+root, &zklock.Options{SessionTimeout: session})
	for duration, ephemeral := range map[time.Duration]bool{session * 3 / 5: true, session: false} {
		dir := root + "/" + keep(t, d, driver.Exclusive, duration).Name
		for _, child := range childrenOf(t, conn, dir) {
			if exists, stat, _ := conn.Exists(dir + "/" + child); exists && (stat.EphemeralOwner != 0) != ephemeral {
				t.Errorf("a minimum hold of %v: %s is ephemeral: %v", duration, child, !ephemeral)
			}
		}
		if err := zk.NewLock(conn, dir, zk.WorldACL(zk.PermAll)).Lock(); err != nil {
			t.Error(err)
		}
	}
}

func TestLongMinHoldWithALostResponse(t *testing.T) {
	t.Parallel()
	conn, p := connect(t, server.Addr, time.Minute), proxied(t)
	d := open(t, url(p.Addr), nil)
	h, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Minute))
	p.CutReply(zktest.Multi)
	if err := d.Release(t.Context(), h, driver.End{Keep: time.Hour}); err == nil {
		t.Fatal("Release without a response succeeds")
	}
	testkit.Eventually(t, "the repeated release succeeds", func() bool {
		return d.Release(t.Context(), h, driver.End{Keep: time.Hour - time.Second}) == nil
	})
	if left := childrenOf(t, conn, "/locks/"+h.Name); len(left) != 1 {
		t.Errorf("the nodes are %q, want one", left)
	}
}
