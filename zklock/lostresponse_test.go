package zklock_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// The connection is cut between a request and its response, for each step of each kind. The driver's result is true,
// and no node is left.
func TestLostResponseLeavesNoNode(t *testing.T) {
	t.Parallel()
	for _, kind := range testkit.AllKinds {
		for what, op := range map[string]int32{"create": zktest.Create, "list": zktest.GetChildren,
			"read": zktest.Exists, "multi": zktest.Multi, "delete": zktest.Delete} {
			t.Run(kind.String()+"/"+what, func(t *testing.T) {
				t.Parallel()
				conn := connect(t, server.Addr, 20*time.Second)
				p := proxied(t)
				d := open(t, url(p.Addr), &zklock.Options{SessionTimeout: 20 * time.Second})
				warm, _ := acquire(t, d, request(kind, fresh(), time.Minute))
				if err := d.Release(t.Context(), warm, driver.End{}); err != nil {
					t.Fatal(err)
				}
				r := request(kind, fresh(), time.Minute)
				r.Wait = true
				dir := "/locks/" + r.Name
				nodes := func() int {
					return len(childrenOf(t, conn, dir+"/locks")) + len(childrenOf(t, conn, dir+"/leases")) + countLocks(
						childrenOf(t, conn, dir))
				}
				p.CutReply(op)
				contender, err := d.Enter(t.Context(), r)
				if err != nil {
					t.Fatal(err)
				}
				g, err := contender.Try(ctxFor(t, testTimeout), 1)
				switch {
				case err == nil:
					r.Hold.Token = g.Token
					if n := nodes(); n != 1 {
						t.Errorf("a hold has %d nodes, want 1", n)
					}
					rival := request(kind, r.Name, time.Minute)
					if kind == driver.Read {
						rival.Kind = driver.Write
					}
					_, err := try(t, open(t, url(server.Addr), nil), rival)
					wantIs(t, "a rival beside a hold whose response was lost", err, driver.ErrHeld)
					err = d.Release(ctxFor(t, testTimeout), r.Hold, driver.End{})
					for i := 0; err != nil && !errors.Is(err, driver.ErrNotHeld) && i < 100; i++ {
						time.Sleep(50 * time.Millisecond)
						err = d.Release(ctxFor(t, testTimeout), r.Hold, driver.End{})
					}
					if err != nil && !errors.Is(err, driver.ErrNotHeld) {
						t.Errorf("Release: %v", err)
					}
				case errors.Is(err, driver.ErrHeld):
					t.Errorf("nobody holds the name, but Try says: %v", err)
				default:
					testkit.Eventually(t, "Leave succeeds", func() bool { return contender.Leave(t.Context()) == nil })
				}
				if n := nodes(); n != 0 {
					t.Errorf("%d nodes are left", n)
				}
			})
		}
	}
}

func countLocks(children []string) int {
	n := 0
	for _, c := range children {
		if c != "locks" && c != "leases" {
			n++
		}
	}
	return n
}

// TestLostResponseOfACreateIsRecovered: the node is found again by its name, and the acquire goes on.
func TestLostResponseOfACreateIsRecovered(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	locks := client(t, p.Addr, 20*time.Second)
	m := locks.Mutex(fresh())
	for range 3 {
		lease, err := m.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		lease.Unlock()
		p.CutReply(zktest.Create)
		lease, err = m.Lock(ctxFor(t, testTimeout))
		if err != nil || p.Pending() {
			t.Fatalf("Lock with a lost response: %v (still to come: %v)", err, p.Pending())
		}
		p.CutReply(zktest.Delete)
		if err := lease.Unlock(); err != nil && !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("Unlock with a lost response: %v", err)
		}
	}
}

// TestLeaveFindsALostCreate: the response to the create was lost, and the caller cancelled before the connection was back.
func TestLeaveFindsALostCreate(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Permits} {
		for _, op := range []int32{zktest.Create, zktest.Multi} {
			p := proxied(t)
			d := open(t, url(p.Addr), &zklock.Options{SessionTimeout: 40 * time.Second})
			warm := request(kind, fresh(), time.Minute)
			h, _ := acquire(t, d, warm)
			if err := d.Release(t.Context(), h, driver.End{}); err != nil {
				t.Fatal(err)
			}
			r := request(kind, warm.Name, time.Minute)
			r.Wait = true
			contender, err := d.Enter(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			p.Refuse(true)
			p.CutReply(op)
			err = tryUntilCut(t, contender, p)
			if err == nil && kind == driver.Permits || err != nil && errors.Is(err, driver.ErrNotDone) {
				t.Errorf("%s: the response to a create was lost, but Try says: %v", kind, err)
			}
			p.Refuse(false)
			testkit.Eventually(t, "Leave succeeds", func() bool { return contender.Leave(t.Context()) == nil })
			dir := "/locks/" + r.Name
			if left := countLocks(childrenOf(t, conn, dir)) + len(childrenOf(t, conn, dir+"/locks")) + len(
				childrenOf(t, conn, dir+"/leases")); left != 0 {
				t.Errorf("%s: %d nodes are left", kind, left)
			}
		}
	}
}

// tryUntilCut calls Try, and cancels it once the proxy has dropped a response. A fixed deadline could expire before
// the request is sent.
func tryUntilCut(t *testing.T, contender driver.Place, p *zktest.Proxy) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := contender.Try(ctx, 1)
		result <- err
	}()
	testkit.Eventually(t, "the response is dropped, or Try returns", func() bool { return !p.Pending() || len(result) > 0 })
	cancel()
	return <-result
}

// Fifty clients whose connections are cut again and again make progress, exclude each other,
// and leave no child behind.
func TestExclusionSurvivesCutConnections(t *testing.T) {
	t.Parallel()
	random := testkit.NewRandom(1)
	conn := connect(t, server.Addr, 20*time.Second)
	names := []string{fresh(), fresh(), fresh()}
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	var cycles [3]atomic.Int64
	begin := time.Now()
	var inside [3]atomic.Int64
	var wg, bouncers sync.WaitGroup
	over := make(chan struct{})
	for i := range 50 {
		p := proxied(t)
		d, err := zklock.Open(t.Context(), url(p.Addr), &zklock.Options{SessionTimeout: 10 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(d)
		bouncers.Go(func() {
			for {
				select {
				case <-over:
					return
				case <-time.After(200*time.Millisecond + random.Duration(800*time.Millisecond)):
					p.Cut()
				}
			}
		})
		wg.Go(func() {
			defer func() {
				if err := locks.Close(); err != nil {
					t.Errorf("Close: %v", err)
				}
			}()
			k := i % 3
			var l pawl.Locker
			switch k {
			case 0:
				l = locks.Mutex(names[k])
			case 1:
				l = locks.RWMutex(names[k])
			case 2:
				l = locks.Semaphore(names[k], 1)
			}
			for ctx.Err() == nil {
				lease, err := l.Lock(ctx)
				if err != nil {
					continue // a connection was cut at a bad moment
				}
				if n := inside[k].Add(1); n > 1 && lease.Err() == nil {
					t.Errorf("VIOLATION: %d are inside %s", n, names[k])
				}
				time.Sleep(random.Duration(5 * time.Millisecond))
				cycles[k].Add(1)
				if time.Since(begin) > 6*time.Second &&
					min(cycles[0].Load(), cycles[1].Load(), cycles[2].Load()) >= 20 {
					cancel() // enough was seen
				}
				inside[k].Add(-1)
				for end := time.Now().Add(testTimeout); ; time.Sleep(10 * time.Millisecond) {
					if err := lease.Unlock(); err == nil || !errors.Is(err, pawl.ErrUnknown) || time.Now().After(end) {
						break
					}
				}
			}
		})
	}
	wg.Wait()
	close(over)
	bouncers.Wait()
	left := func() (n int) {
		for _, name := range names {
			n += countLocks(childrenOf(t, conn, "/locks/"+name)) + len(childrenOf(t, conn, "/locks/"+name+"/locks")) + len(
				childrenOf(t, conn, "/locks/"+name+"/leases"))
		}
		return n
	}
	// Undone in the background, or with a session that a client could not close for a cut connection.
	testkit.Eventually(t, "no child is left", func() bool { return left() == 0 })
	for k := range cycles {
		if cycles[k].Load() < 20 {
			t.Errorf("%s: only %d cycles", names[k], cycles[k].Load())
		}
	}
	t.Logf("cycles: mutex %d, write lock %d, semaphore %d", cycles[0].Load(), cycles[1].Load(), cycles[2].Load())
}
