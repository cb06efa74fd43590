package spec

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// Close ends every kind of wait with ErrClosed, at once, and nothing of them is left in the backend.
func TestCloseEndsWaits(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		held := t.must(b.Mutex("x"))
		heldToo := t.must(b.Semaphore("s", 1))
		mine := t.must(a.Mutex("mine"))
		inner := t.got(t.lock(mine.Context(t.Context()), a.Mutex("mine")))
		waits := map[string]<-chan answer{
			"in the store's line": t.lock(t.Context(), a.Mutex("x")),
			"in the local queue":  t.lock(t.Context(), a.Mutex("x")),
			"fair":                t.lock(t.Context(), a.FairMutex("x")),
			"permit":              t.lock(t.Context(), a.Semaphore("s", 1)),
			"behind my own lease": t.lock(t.Context(), a.Mutex("mine")),
			"for a sibling":       t.lock(mine.Context(t.Context()), a.Mutex("mine")),
			"election": func() <-chan answer {
				l := t.got(t.lock(t.Context(), campaign{b.Election("e")}))
				t.Cleanup(func() { l.Unlock() })
				return t.lock(t.Context(), campaign{a.Election("e")})
			}(),
		}
		wire.next("Try", fault{Never: true, Hang: true})
		waits["for an answer of the store"] = t.lock(t.Context(), a.Mutex("y"))
		multi := make(chan answer, 1)
		go func() {
			ls, err := pawl.All(a.Mutex("x"), a.Mutex("z")).Lock(t.Context())
			if err == nil {
				ls.Unlock()
			}
			multi <- answer{nil, err}
		}()
		waits["for several"] = multi
		for name, ch := range waits {
			select {
			case a := <-ch:
				t.Fatalf("%s%s: it does not wait: %v", testkit.ViolationIf(a.err == nil), name, a.err)
			default:
			}
		}
		begin := time.Now()
		time.AfterFunc(time.Second, func() {
			inner.Unlock()
			mine.Unlock()
		})
		if err := a.Close(); err != nil {
			t.Error(err)
		}
		// a request that nobody answers may cost 4 s
		if d := time.Since(begin); d > 5*time.Second+100*time.Millisecond {
			t.Errorf("close took %v", d)
		}
		for name, ch := range waits {
			t.Log(name)
			wantIs(t, t.ended(ch).err, pawl.ErrClosed)
		}
		for _, name := range []string{"x", "s", "mine", "e"} {
			r, err := t.store.Inspect(t.Context(), name)
			if err != nil || r.Waiters != 0 {
				t.Errorf("%q: %d waiters, %v", name, r.Waiters, err)
			}
		}
		for _, f := range []func(context.Context) (*pawl.Lease, error){
			a.Mutex("n").Lock, a.Mutex("n").TryLock, a.RWMutex("n").RLock} {
			_, err := f(t.Context())
			wantIs(t, err, pawl.ErrClosed)
		}
		_, err := a.Attach(t.Context(), "{}")
		if err == nil {
			t.Error("attached")
		}
		want(t, "second close", a.Close(), error(nil))
		held.Unlock()
		heldToo.Unlock()
	})
}

// campaign makes an election look like a lock.
type campaign struct{ *pawl.Election }

func (c campaign) Lock(ctx context.Context) (*pawl.Lease, error) { return c.Campaign(ctx, "me") }

// Close waits for the work under its leases, whose contexts it ends, and frees each when its holder says so.
func TestCloseWaitsForUnlocks(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		var wg sync.WaitGroup
		for _, work := range []time.Duration{0, 2 * time.Second, 5 * time.Second} {
			l := t.must(a.Mutex("x" + work.String()))
			ctx := l.Context(t.Context())
			wg.Go(func() {
				<-ctx.Done()
				wantIs(t, context.Cause(ctx), pawl.ErrLost, pawl.ErrClosed)
				wantIs(t, l.Err(), pawl.ErrLost, pawl.ErrClosed)
				time.Sleep(work)
				_, err := b.Mutex(l.Name()).TryLock(t.Context())
				wantIs(t, err, pawl.ErrHeld)
				wantIs(t, l.Unlock(), pawl.ErrLost, pawl.ErrClosed)
				t.must(b.Mutex(l.Name())).Unlock()
			})
		}
		synctest.Wait()
		begin := time.Now()
		want(t, "close", a.Close(), error(nil))
		want(t, "close took", time.Since(begin), 5*time.Second)
		wg.Wait()
		want(t, "releases", wire.Calls("Release"), 3)
	})
}

// Leases that nobody unlocks are named, are not freed, and run out.
func TestCloseNamesWhatIsLeft(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(pawl.Options{TTL: 10 * time.Second})
		b, _ := t.process()
		t.must(a.Mutex("leak"))
		t.must(a.Semaphore("leak too", 2))
		good := t.must(a.Mutex("good"))
		time.AfterFunc(time.Second, func() { good.Unlock() })
		begin := time.Now()
		err := a.Close()
		if d := time.Since(begin); d > 10*time.Second {
			t.Errorf("close took %v", d)
		}
		wantText(t, err, `"leak"`, `"leak too"`)
		if strings.Contains(err.Error(), "good") {
			t.Errorf("got %v", err)
		}
		want(t, "releases", wire.Calls("Release"), 1)
		_, err = b.Mutex("leak").TryLock(t.Context())
		wantIs(t, err, pawl.ErrHeld)
		time.Sleep(time.Until(begin.Add(10 * time.Second)))
		t.must(b.Mutex("leak")).Unlock()
	})
}

// MaxHold ends a lease, but its hold stays in the backend until Unlock or its TTL.
func TestCloseAfterMaxHold(t *testing.T) {
	const ttl, maxHold = 10 * time.Second, time.Second
	start := func(t *world) (*pawl.Client, *pawl.Lease) {
		a, _ := t.process(pawl.Options{TTL: ttl, MaxHold: maxHold})
		l := t.must(a.Mutex("x"))
		<-l.Done()
		return a, l
	}
	t.Run("waits for Unlock", func(t *testing.T) {
		inWorld(t, func(t *world) {
			a, l := start(t)
			b, _ := t.process()
			begin := time.Now()
			time.AfterFunc(5*time.Second, func() { l.Unlock() })
			want(t, "Close", a.Close(), nil)
			want(t, "Close took", time.Since(begin), 5*time.Second)
			t.must(b.Mutex("x")).Unlock()
		})
	})
	t.Run("names a lease that is not unlocked", func(t *testing.T) {
		inWorld(t, func(t *world) {
			a, l := start(t)
			wantText(t, a.Close(), `"x"`)
			want(t, "time until the deadline", time.Until(l.Deadline()).Round(time.Millisecond), time.Duration(0))
		})
	})
	t.Run("waits for each lease until its own deadline", func(t *testing.T) {
		inWorld(t, func(t *world) {
			a, l := start(t)
			long := t.must(a.With(pawl.Options{TTL: time.Hour, MaxHold: time.Hour}).Mutex("y"))
			time.AfterFunc(time.Second, func() { long.Unlock() })
			wantText(t, a.Close(), `"x"`)
			want(t, "time until the deadline", time.Until(l.Deadline()).Round(time.Millisecond), time.Duration(0))
		})
	})
	for name, end := range map[string]func(*pawl.Lease){
		"forgets an unlocked lease": func(l *pawl.Lease) { l.Unlock() },
		"forgets an expired lease":  func(*pawl.Lease) { time.Sleep(ttl) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, l := start(t)
				end(l)
				begin := time.Now()
				want(t, "Close", a.Close(), nil)
				want(t, "Close took", time.Since(begin), time.Duration(0))
			})
		})
	}
}

// stuckDriver is a driver whose Close waits for a channel.
type stuckDriver struct {
	driver.Driver
	resume chan struct{}
}

func (d stuckDriver) Close() error {
	<-d.resume
	return d.Driver.Close()
}

func TestCloseReturnsIfTheDriverDoesNotClose(t *testing.T) {
	inWorld(t, func(t *world) {
		d := stuckDriver{t.store.Share(), make(chan struct{})}
		defer close(d.resume)
		start := time.Now()
		wantIs(t, pawl.New(d).Close(), context.DeadlineExceeded)
		want(t, "the time of Close", time.Since(start), 10*time.Second)
	})
}

func TestCloseReturnsIfTheBackendDoesNotRespond(t *testing.T) {
	for _, f := range []fault{{Never: true, Err: errBroken}, {Never: true, Hang: true}} {
		t.Run(map[bool]string{false: "refused", true: "silent"}[f.Hang], func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process(pawl.Options{Linger: time.Hour})
				b, _ := t.process()
				l := t.must(a.Mutex("x"))
				t.must(a.Mutex("idle")).Unlock()
				held := t.must(b.Mutex("y"))
				waiting := t.lock(t.Context(), a.Mutex("y"))
				for _, m := range []string{"Try", "Leave", "Renew", "Release"} {
					wire.all(m, f)
				}
				time.Sleep(5 * time.Second)
				begin := time.Now()
				time.AfterFunc(time.Second, func() { l.Unlock() })
				a.Close()
				if d := time.Since(begin); d > 12*time.Second {
					t.Errorf("close took %v", d)
				}
				wantIs(t, t.ended(waiting).err, pawl.ErrClosed)
				held.Unlock()
			})
		})
	}
}

func TestConcurrentClosesAndUnlocks(t *testing.T) {
	inWorld(t, func(t *world) {
		for range 20 {
			a, _ := t.process()
			var wg sync.WaitGroup
			for i := range 8 {
				wg.Go(func() {
					for {
						l, err := a.Mutex("x").Lock(t.Context())
						if err != nil {
							wantIs(t, err, pawl.ErrClosed)
							return
						}
						if i%2 == 0 {
							time.Sleep(300 * time.Microsecond)
						}
						if err := l.Unlock(); err != nil {
							wantIs(t, err, pawl.ErrLost, pawl.ErrClosed)
						}
					}
				})
			}
			for range 2 {
				wg.Go(func() {
					time.Sleep(5 * time.Millisecond)
					want(t, "close", a.Close(), error(nil))
				})
			}
			wg.Wait()
			r, _ := t.store.Inspect(t.Context(), "x")
			want(t, "holds and waiters", len(r.Holds)+r.Waiters, 0)
		}
	})
}

// The refusal comes after Close has begun, and the request is then queued in the backend.
func TestCloseWaitsForTheCleanupOfARequestInFlight(t *testing.T) {
	for range 200 { // Close and the cleanup race
		inWorld(t, func(t *world) {
			a, wire := t.process()
			b, _ := t.process()
			defer t.must(b.Mutex("x")).Unlock()
			wire.next("Try", fault{After: 10 * time.Millisecond})
			wire.next("Leave", fault{Before: 10 * time.Millisecond, Recall: true})
			call := t.lock(t.Context(), a.Mutex("x"))
			want(t, "Close", a.Close(), nil)
			wantIs(t, t.ended(call).err, pawl.ErrClosed)
			want(t, "positions that were left", wire.Calls("Leave"), 1)
		})
	}
}

func TestCloseReleasesNothingWhileItsHolderWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		locks, other := pawl.New(backend.Share()), pawl.New(backend.Share())
		var writing atomic.Bool
		worker := make(chan error, 1)
		go func() {
			worker <- locks.Mutex("w").Do(t.Context(), func(ctx context.Context) error {
				writing.Store(true)
				<-ctx.Done()
				time.Sleep(2 * time.Second) // the last page
				writing.Store(false)
				return nil
			})
		}()
		synctest.Wait()
		go other.Mutex("w").Do(t.Context(), func(context.Context) error {
			if writing.Load() {
				t.Error("VIOLATION: two writers")
			}
			return nil
		})
		waiter := make(chan error, 1)
		go func() { _, err := locks.Mutex("w").Lock(t.Context()); waiter <- err }()
		synctest.Wait()
		if err := locks.Close(); err != nil {
			t.Error(err)
		}
		err := <-worker
		wantIs(t, err, pawl.ErrLost, pawl.ErrClosed)
		wantIs(t, <-waiter, pawl.ErrClosed)
		_, err = locks.Mutex("w").TryLock(t.Context())
		wantIs(t, err, pawl.ErrClosed)
		other.Close()
		// a leaked lease: Close says so after the deadline, and frees nothing
		leaky := pawl.New(backend.Share())
		leaky.Mutex("leak").Lock(t.Context())
		err = leaky.Close()
		if err == nil || !strings.Contains(err.Error(), `"leak"`) {
			t.Errorf("got %v", err)
		}
		time.Sleep(time.Minute)
	})
}

func TestUnlockAfterCloseDoesNotRetry(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		l := t.must(a.Mutex("x"))
		if err := a.Close(); err == nil {
			t.Error("close does not name the lease")
		}
		begin := time.Now()
		wantIs(t, l.Unlock(), pawl.ErrLost, pawl.ErrClosed)
		want(t, "took", time.Since(begin), time.Duration(0))
	})
}
