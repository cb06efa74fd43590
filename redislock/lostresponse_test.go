package redislock_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// The response is lost: nobody knows what came of the request, and Leave undoes it.
func TestLeaveUndoesARequestWhoseResponseIsLost(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	x := newProxy(t, s.Addr)
	d := locktest.Open(t, "redis://"+x.Addr, &redislock.Options{NoMessages: true}) // so that nothing else is under way
	direct := locktest.Open(t, s.URL, nil)
	for _, kind := range testkit.AllKinds {
		newContender(t, d, kind, "warm").get().release()
		x.lose()
		a := newContender(t, d, kind, "lost "+kind.String())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		done := make(chan error)
		go func() {
			_, err := a.p.Try(ctx, 1)
			done <- err
		}()
		testkit.Eventually(t, "the request arrives", func() bool {
			r, err := direct.Inspect(t.Context(), a.r.Name)
			return err == nil && len(r.Holds) == 1
		})
		cancel()
		err := <-done
		if err == nil || certain(err) {
			t.Errorf("Try of %s whose response was lost: %v", kind, err)
		}
		x.Cut()
		x.release()
		testkit.Eventually(t, "Leave", func() bool { return a.p.Leave(t.Context()) == nil })
		if r, err := direct.Inspect(t.Context(), a.r.Name); err != nil || len(r.Holds) != 0 {
			t.Errorf("%s: left behind: %+v, %v", kind, r, err)
		}
		newContender(t, direct, kind, a.r.Name, noWait).get().release()
	}
	allKeysExpire(t, raw)
}

// A server falls silent under many requests whose contexts never end: each ends by itself, after its TTL or at Close.
func TestSilenceEndsWithoutAContext(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	x := newProxy(t, s.Addr)
	d := locktest.Open(t, "redis://"+x.Addr, nil)
	newContender(t, d, driver.Exclusive, "warm").get().release()
	for _, c := range []struct {
		what string
		ttl  time.Duration
		end  func()
	}{
		{"a short TTL", 50 * time.Millisecond, func() {}},
		{"a TTL", 600 * time.Millisecond, func() {}},
		{"Close", time.Minute, func() {
			time.Sleep(100 * time.Millisecond)
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		}},
	} {
		x.Block(testkit.Up, true)
		const n = 40 // more than two pipelines take at first
		errs := make(chan error, n)
		for i := range n {
			a := newContender(t, d, driver.Exclusive, c.what+" "+strconv.Itoa(i), lasting(c.ttl))
			go func() {
				_, err := a.p.Try(context.Background(), 1)
				errs <- err
			}()
		}
		c.end()
		for range n {
			select {
			case err := <-errs:
				if err == nil {
					t.Errorf("%s: a grant of a silent server", c.what)
				}
			case <-time.After(20 * time.Second):
				t.Fatalf("%s: a request goes on", c.what)
			}
		}
		x.Cut()
		x.release()
	}
}

// The request itself is late: it arrives after Leave, and must do nothing.
func TestRequestThatArrivesAfterLeaveAcquiresNothing(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	x := newProxy(t, s.Addr)
	direct := locktest.Open(t, s.URL, nil)
	for _, kind := range testkit.AllKinds {
		d := locktest.Open(t, "redis://"+x.Addr, &redislock.Options{NoMessages: true}) // so that nothing else is under way
		newContender(t, d, kind, "warm").get().release()
		newContender(t, d, kind, "warm").get().release() // behind the note of who this is
		x.Block(testkit.Up, true)
		a := newContender(t, d, kind, "late "+kind.String(), lasting(20*time.Second))
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		_, err := a.p.Try(ctx, 1)
		cancel()
		if err == nil || certain(err) {
			t.Errorf("Try of %s that is under way: %v", kind, err)
		}
		// Leave takes another way, as it does when a connection is silent and a new one is not.
		other := newContender(t, direct, kind, a.r.Name)
		h := a.r.Hold
		h.Token = 0
		if err := direct.Release(t.Context(), h, driver.End{}); err != nil && !errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("the undo of %s: %v", kind, err)
		}
		calls := scriptCalls(t, raw)
		x.release()
		testkit.Eventually(t, "the late request arrives", func() bool { return scriptCalls(t, raw) > calls })
		if r, err := direct.Inspect(t.Context(), a.r.Name); err != nil || len(r.Holds) != 0 || r.Waiters != 0 {
			t.Errorf("VIOLATION: %s: a request that was undone got in: %+v, %v", kind, r, err)
		}
		other.get().release()
		d.Close()
	}
	allKeysExpire(t, raw)
}

// Connections die all the time: no two holders at once, tokens rise, and everybody gets on.
func TestExclusionHoldsWhileConnectionsAreKilled(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	kinds := []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Permits, driver.Leader}
	ds := make([]*redislock.Driver, 3*len(kinds))
	for i := range ds {
		d := redislock.New(connect(t, s), nil)
		t.Cleanup(func() { d.Close() })
		ds[i] = d
	}
	stop := make(chan struct{})
	var killer, wg sync.WaitGroup
	killer.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
			// SKIPME is the default, so the killer's own connection lives.
			raw.Do(context.Background(), raw.B().Arbitrary("CLIENT", "KILL", "TYPE",
				[]string{"normal", "pubsub"}[i%2]).Build())
		}
	})
	for i, kind := range kinds {
		var mu sync.Mutex
		var last int64
		for _, d := range ds[3*i : 3*i+3] {
			for range 2 {
				wg.Go(func() {
					for done := 0; done < 15; {
						a := newContender(t, d, kind, "hot "+kind.String())
						if !acquireDespiteFaults(a) {
							continue
						}
						if !mu.TryLock() {
							t.Errorf("VIOLATION: %s: two holders at once", kind)
							return
						}
						if a.grant.Token <= last {
							t.Errorf("VIOLATION: %s: token %d follows %d", kind, a.grant.Token, last)
						}
						last = a.grant.Token
						mu.Unlock()
						testkit.Eventually(t, "Release", func() bool {
							err := d.Release(context.Background(), a.r.Hold, driver.End{})
							return err == nil || errors.Is(err, driver.ErrNotHeld)
						})
						done++
					}
				})
			}
		}
	}
	wg.Wait()
	close(stop)
	killer.Wait()
}

// acquireDespiteFaults does what a client does with a failing store: it gives up a waiter of which it does not know what became.
func acquireDespiteFaults(a *contender) bool {
	for {
		err := a.try()
		if err == nil {
			return true
		}
		var held *driver.HeldError
		switch {
		case errors.As(err, &held):
			backoff := 2 * time.Second
			if held.Remaining > 0 {
				backoff = min(backoff, held.Remaining)
			}
			if held.Again > 0 {
				backoff = min(backoff, held.Again)
			}
			select {
			case <-a.signals:
			case <-time.After(backoff):
			}
		case errors.Is(err, driver.ErrNotDone):
			time.Sleep(5 * time.Millisecond)
		default:
			testkit.Eventually(a.t, "Leave", func() bool { return a.p.Leave(context.Background()) == nil })
			return false
		}
	}
}

// A lock or a release whose connection ends before or after the server has carried it out works, and wakes who waits at
// once.
func TestRequestSucceedsAlthoughItsConnectionIsCut(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	x := newProxy(t, s.Addr)
	d := locktest.Open(t, "redis://"+x.Addr, nil)
	a, b := pawl.New(d), pawl.New(locktest.Open(t, s.URL, nil))
	for _, how := range []testkit.Action{testkit.Cut, testkit.Last} {
		for _, kind := range []string{"mutex", "rw", "semaphore"} {
			name := map[testkit.Action]string{testkit.Cut: "before", testkit.Last: "after"}[how] + " " + kind
			lock := func(c *pawl.Client) (*pawl.Lease, error) {
				switch kind {
				case "rw":
					return c.RWMutex(name).Lock(t.Context())
				case "semaphore":
					return c.Semaphore(name, 1).Lock(t.Context())
				}
				return c.Mutex(name).Lock(t.Context())
			}
			x.cutAt(how, "{"+name+"}:token")
			l, err := lock(a)
			if err != nil {
				t.Errorf("%s: Lock: %v", name, err)
				continue
			}
			got := make(chan time.Time, 1)
			go func() {
				l, err := lock(b)
				got <- time.Now()
				if err != nil {
					t.Error(err)
					return
				}
				l.Unlock()
			}()
			testkit.Eventually(t, "a waiter", func() bool {
				r, err := b.Inspect(t.Context(), name)
				return err == nil && r.Waiters == 1
			})
			x.cutAt(how, "{"+name+"}:token")
			err = l.Unlock()
			done := time.Now()
			if err != nil {
				t.Errorf("%s: Unlock: %v", name, err)
			}
			if late := (<-got).Sub(done); late > 3*time.Second {
				t.Errorf("%s: the waiter got it %v after the release had returned", name, late)
			}
		}
	}
}

// A request that was sent again, and arrives for the first time after the hold was released, or refused, takes nothing.
func TestLateCopyAcquiresNothing(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	x := newProxy(t, s.Addr)
	d := locktest.Open(t, "redis://"+x.Addr, nil)
	direct := locktest.Open(t, s.URL, nil)
	for _, kind := range testkit.AllKinds {
		for _, held := range []bool{false, true} {
			name := kind.String() + map[bool]string{false: " free", true: " held"}[held]
			rival := kind
			if kind == driver.Read {
				rival = driver.Write
			}
			var other *contender
			if held {
				other = newContender(t, direct, rival, name).get()
			}
			late := x.delay("{" + name + "}:token")
			p := newContender(t, d, kind, name, noWait)
			if held {
				p.refused()
				other.release()
				if err := p.try(); err == nil || driver.Certain(err) { // a retry must use a new ID
					t.Errorf("%s%s: a Try under an ID that is barred: %v", testkit.ViolationIf(err == nil), name, err)
				}
			} else {
				p.get().release()
			}
			arrive(t, s, <-late)
			newContender(t, direct, rival, name, noWait).get().release()
		}
	}
}

// The same holds for plain strings, and for a refusal that is not ErrHeld.
func TestLateCopyAcquiresNothingAfterAnyRefusal(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	x := newProxy(t, s.Addr)
	strings, err := plain.Open(t.Context(), "redis://"+x.Addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer strings.Close()
	own, simple := pawl.New(locktest.Open(t, "redis://"+x.Addr, nil)), pawl.New(strings)
	for _, c := range []struct {
		name         string
		holder, late pawl.Locker
		want         error
	}{
		{"a string", simple.Mutex("a string"), pawl.New(strings).Mutex("a string"), pawl.ErrHeld},
		{"two kinds", own.RWMutex("two kinds"), own.Mutex("two kinds"), pawl.ErrMismatch},
	} {
		l, err := c.holder.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		late := x.delay("{" + c.name + "}:")
		if _, err := c.late.TryLock(t.Context()); !errors.Is(err, c.want) {
			t.Fatalf("%s%s: %v, want %v", testkit.ViolationIf(err == nil), c.name, err, c.want)
		}
		l.Unlock()
		arrive(t, s, <-late)
		if l, err = c.holder.TryLock(t.Context()); err != nil {
			t.Errorf("%s: the late copy has the lock: %v", c.name, err)
		}
		l.Unlock()
	}
}

// The late copy is barred also if the first Release fails, and if the hold ends with a result.
func TestLateCopyAcquiresNothingAfterAnyRelease(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	x := newProxy(t, s.Addr)
	d := locktest.Open(t, "redis://"+x.Addr, nil)
	ended, end := context.WithCancel(t.Context())
	end()
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Once} {
		late := x.delay("{" + kind.String() + "}:token")
		a := newContender(t, d, kind, kind.String(), noWait).get()
		a.r.Token = a.grant.Token
		if kind == driver.Exclusive && d.Release(ended, a.r.Hold, driver.End{}) == nil {
			t.Fatal("a Release worked after its context had ended")
		}
		if err := d.Release(t.Context(), a.r.Hold, driver.End{Keep: time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		arrive(t, s, <-late)
		if err := newContender(t, d, kind, kind.String(), noWait).try(); err != nil {
			t.Errorf("%s: the late copy has the name: %v", kind, err)
		}
	}
}

// arrive sends the server a request as it was written, and waits until it has carried it out.
func arrive(t *testing.T, s *redistest.Server, request []byte) {
	t.Helper()
	c, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write(request); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

// Only the driver that acquired a hold knows that its request was sent twice. Another one may release the hold.
func TestLateCopyAcquiresNothingAfterAForceRelease(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	x := newProxy(t, s.Addr)
	d, other := locktest.Open(t, "redis://"+x.Addr, nil), locktest.Open(t, s.URL, nil)
	for _, name := range []string{"forced", "attached"} {
		late := x.delay("{" + name + "}:token")
		a := newContender(t, d, driver.Exclusive, name, noWait).get()
		if name == "attached" {
			if _, err := other.Attach(t.Context(), a.r); err != nil {
				t.Fatal(err)
			}
		}
		if err := other.Release(t.Context(), a.r.Hold, driver.End{}); err != nil {
			t.Fatal(err)
		}
		arrive(t, s, <-late)
		if err := newContender(t, other, driver.Exclusive, name, noWait).try(); err != nil {
			t.Errorf("%s: the late copy has the name: %v", name, err)
		}
	}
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
