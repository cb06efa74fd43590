package spec

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func TestNoReentryOption(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		c := locks.With(pawl.Options{NoReentry: true, Wait: 100 * time.Millisecond})
		for _, m := range []pawl.Locker{c.Mutex("m"), c.FairMutex("f"), c.RWMutex("w")} {
			wantIs(t, m.Do(t.Context(), func(ctx context.Context) error {
				if m.TryDo(ctx, nothing) == nil {
					t.Error("VIOLATION: a nested TryDo ran")
				}
				return m.Do(ctx, nothing)
			}), pawl.ErrHeld, context.DeadlineExceeded)
		}
		r := c.RWMutex("r").RLocker()
		wantIs(t, r.Do(t.Context(), func(ctx context.Context) error { return r.TryDo(ctx, nothing) }), nil)
	})
}

// The manual warns of the first two cases, and advises the third.
func TestGoroutineStartedInsideDo(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		m := locks.Mutex("account")
		runsBeside := func(choose func(inner context.Context) context.Context) (beside bool) {
			done := make(chan error, 1)
			wantIs(t, m.Do(t.Context(), func(ctx context.Context) error {
				go func() { done <- m.Do(choose(ctx), nothing) }()
				synctest.Wait()
				beside = len(done) > 0
				return nil
			}), nil)
			wantIs(t, <-done, nil)
			return beside
		}

		want(t, "with the context of Do", runsBeside(func(ctx context.Context) context.Context { return ctx }), true)
		want(t, "after WithoutCancel", runsBeside(context.WithoutCancel), true)
		if runsBeside(func(context.Context) context.Context { return t.Context() }) {
			t.Error("VIOLATION: a goroutine with the outer context has run beside its parent")
		}
	})
}

func TestNestedReadersDoNotRefuseEachOther(t *testing.T) {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	rw := locks.RWMutex("config")
	outer, _ := rw.RLock(t.Context())
	defer outer.Unlock()
	ctx := outer.Context(t.Context())
	var refused atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 20_000 {
				l, err := rw.TryRLock(ctx)
				if errors.Is(err, pawl.ErrHeld) {
					refused.Add(1)
				}
				l.Unlock()
			}
		})
	}
	wg.Wait()
	want(t, "TryRLock calls that returned ErrHeld", refused.Load(), int64(0))
}

// A lease whose parent was unlocked keeps the lock until it is unlocked too: also from those who re-enter further out.
func TestNestedLeaseExcludesSiblingsOfItsParent(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		m := locks.Mutex("x")
		wantIs(t, m.Do(t.Context(), func(ctx context.Context) error {
			middle, _ := m.Lock(ctx)
			inner, _ := m.Lock(middle.Context(ctx))
			middle.Unlock()
			var working atomic.Bool
			working.Store(true)
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() {
				time.Sleep(100 * time.Millisecond)
				working.Store(false)
				wantIs(t, inner.Unlock(), nil)
			})
			return m.Do(ctx, func(context.Context) error {
				if working.Load() {
					t.Error("VIOLATION: two holders, and neither is nested in the other")
				}
				return nil
			})
		}), nil)
	})
}

// A caller that waits to re-enter a lease which then ends re-enters the next one in its context, as a new caller does.
func TestReentryMovesToTheOuterLease(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		m := locks.With(pawl.Options{Wait: time.Minute}).Mutex("x")
		wantIs(t, m.Do(t.Context(), func(ctx context.Context) error {
			middle, _ := m.Lock(ctx)
			ctx = context.WithoutCancel(middle.Context(ctx))
			inner, _ := m.Lock(ctx)
			result := make(chan error)
			go func() { result <- m.Do(ctx, nothing) }()
			synctest.Wait()
			middle.Unlock()
			inner.Unlock()
			return <-result
		}), nil)
	})
}

// A lease that is nested more deeply does not wait.
func TestSiblingLeasesExcludeEachOtherInOrder(t *testing.T) {
	for _, kind := range []string{"mutex", "fair", "writer"} {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				k := map[string]pawl.Locker{"mutex": a.Mutex("x"), "fair": a.FairMutex("x"),
					"writer": a.RWMutex("x")}[kind]
				outer := t.must(k)
				ctx := outer.Context(t.Context())
				first, err := k.TryLock(ctx)
				if err != nil {
					t.Fatal(err)
				}
				deep, err := k.TryLock(first.Context(ctx))
				if err != nil {
					t.Fatal(err)
				}
				_, err = k.TryLock(ctx)
				wantIs(t, err, pawl.ErrHeld)
				var queue []<-chan answer
				for range 5 {
					queue = append(queue, t.lock(ctx, k))
				}
				gone, cancel := context.WithCancelCause(ctx)
				given := t.lock(gone, k)
				cancel(errGaveUp)
				wantIs(t, t.ended(given).err, pawl.ErrHeld, errGaveUp)
				deep.Unlock()
				for i, l := 0, first; i < len(queue); i++ {
					t.waits(queue[i])
					l.Unlock()
					l = t.got(queue[i])
					want(t, "token", l.Token(), outer.Token())
					defer l.Unlock()
				}
				want(t, "enters", wire.Calls("Enter"), 1)
				want(t, "releases", wire.Calls("Release"), 0)
				want(t, "outer", outer.Unlock(), error(nil))
				want(t, "releases under the inner lease", wire.Calls("Release"), 0)
			})
		})
	}
}

// Readers inside a writer are siblings that may be in together; a writer among them waits, and those behind it too.
func TestReadersInsideAWriter(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		m := a.RWMutex("x")
		outer := t.must(m)
		ctx := outer.Context(t.Context())
		r1, r2 := t.got(t.lock(ctx, m.RLocker())), t.got(t.lock(ctx, m.RLocker()))
		writer := t.lock(ctx, m)
		r3 := t.lock(ctx, m.RLocker())
		r4 := t.lock(ctx, m.RLocker())
		r1.Unlock()
		t.waits(writer)
		r2.Unlock()
		w := t.got(writer)
		t.waits(r3)
		w.Unlock()
		l3, l4 := t.got(r3), t.got(r4)
		want(t, "readers", fmt.Sprint(l3.Err(), l4.Err()), "<nil> <nil>")
		l3.Unlock()
		l4.Unlock()
		outer.Unlock()
	})
}

// Ending the outer lease ends the inner ones and those who wait for one; the backend's hold ends with the last of them.
func TestOuterEndsInner(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		outer := t.must(a.Mutex("x"))
		ctx := outer.Context(t.Context())
		inner := t.got(t.lock(ctx, a.Mutex("x")))
		deep := t.got(t.lock(inner.Context(ctx), a.Mutex("x")))
		work := deep.Context(ctx)
		waiting := t.lock(ctx, a.Mutex("x"))
		want(t, "outer", outer.Unlock(), error(nil))
		wantIs(t, t.ended(waiting).err, pawl.ErrNotHeld)
		for _, l := range []*pawl.Lease{outer, inner, deep} {
			wantIs(t, l.Err(), pawl.ErrNotHeld)
		}
		<-work.Done()
		wantIs(t, context.Cause(work), pawl.ErrNotHeld)
		_, err := b.Mutex("x").TryLock(t.Context())
		wantIs(t, err, pawl.ErrHeld) // they have not said yet that they stopped
		want(t, "releases", wire.Calls("Release"), 0)
		want(t, "deep", deep.Unlock(), error(nil))
		want(t, "inner", inner.Unlock(), error(nil))
		wantIs(t, inner.Unlock(), pawl.ErrNotHeld)
		want(t, "releases", wire.Calls("Release"), 1)
		t.must(b.Mutex("x")).Unlock()
	})
}

// A hold with an inner lease is kept alive, and lost for all of its leases at once.
func TestInnerIsLostWithOuter(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		outer := t.must(a.Mutex("x"))
		ctx := outer.Context(t.Context())
		inner := t.got(t.lock(ctx, a.Mutex("x")))
		waiting := t.lock(ctx, a.Mutex("x"))
		time.Sleep(time.Hour)
		want(t, "inner", inner.Err(), error(nil))
		t.store.Expire("x")
		wantIs(t, t.ended(waiting).err, pawl.ErrLost)
		wantIs(t, inner.Err(), pawl.ErrLost)
		wantIs(t, outer.Unlock(), pawl.ErrLost)
		wantIs(t, inner.Unlock(), pawl.ErrLost)
	})
}

// A caller that waits to re-enter a lease can notice its loss before the lease's contexts are cancelled.
func TestWaiterForALostLeaseDoesNotAcquireTheLockAgain(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		outer := t.must(a.Mutex("x"))
		ctx := outer.Context(t.Context())
		inner := t.got(t.lock(ctx, a.Mutex("x")))
		waiting := t.lock(ctx, a.Mutex("x"))
		parent := &slowContext{Context: t.Context()}
		outer.Context(parent) // the newest context is cancelled first
		parent.slow.Store(true)
		t.store.Expire("x")
		time.Sleep(time.Minute)
		wantIs(t, t.ended(waiting).err, pawl.ErrLost)
		wantIs(t, inner.Unlock(), pawl.ErrLost)
		wantIs(t, outer.Unlock(), pawl.ErrLost)
	})
}

func TestContextsHaveEndedOnceErrReportsTheLoss(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		l := t.must(a.Mutex("x"))
		ctx := l.Context(t.Context())
		parent := &slowContext{Context: t.Context()}
		first := l.Context(parent) // the newest context is cancelled first
		parent.slow.Store(true)
		go t.store.Expire("x")
		<-first.Done()
		wantIs(t, l.Err(), pawl.ErrLost)
		wantIs(t, context.Cause(ctx), pawl.ErrLost)
		time.Sleep(time.Second)
		wantIs(t, l.Unlock(), pawl.ErrLost)
	})
}

func TestReentryNeedsTheSameNameClientAndFamily(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		b, _ := t.process()
		l := t.must(a.Mutex("x"))
		ctx := l.Context(t.Context())
		_, err := b.Mutex("x").TryLock(ctx)
		wantIs(t, err, pawl.ErrHeld)
		if strings.Contains(err.Error(), "Lease.Context") {
			t.Errorf("%v: it does carry the context", err)
		}
		_, err = a.RWMutex("x").TryLock(ctx)
		wantIs(t, err, pawl.ErrMismatch)
		other, err := a.Mutex("y").TryLock(ctx)
		if err != nil {
			t.Fatal(err)
		}
		other.Unlock()
		fair, err := a.FairMutex("x").TryLock(ctx) // of one family
		if err != nil {
			t.Fatal(err)
		}
		fair.Unlock()
		other, err = a.With(pawl.Options{TTL: time.Minute}).Mutex("x").TryLock(ctx) // another policy of one client
		if err != nil {
			t.Fatal(err)
		}
		other.Unlock()
		l.Unlock()
		_, err = a.Mutex("x").TryLock(ctx) // the lease has ended, and ctx with it
		wantIs(t, err, pawl.ErrNotHeld)
	})
}

// Options.Wait bounds the wait for a sibling too.
func TestWaitForASibling(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process(pawl.Options{Wait: time.Second})
		outer := t.must(a.Mutex("x"))
		ctx := outer.Context(t.Context())
		inner := t.got(t.lock(ctx, a.Mutex("x")))
		begin := time.Now()
		_, err := a.Mutex("x").Lock(ctx)
		wantIs(t, err, pawl.ErrHeld, context.DeadlineExceeded)
		want(t, "waited", time.Since(begin), time.Second)
		inner.Unlock()
		outer.Unlock()
	})
}

// A call with another context waits for its own lease, and the error says so.
func TestReentryNeedsTheContextOfTheLease(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		acct := func() *pawl.Mutex { return locks.Mutex("acct:7") }
		audit := func(ctx context.Context) error { return acct().Do(ctx, func(context.Context) error { return nil }) }
		if err := acct().Do(t.Context(), audit); err != nil {
			t.Fatal(err)
		}
		want(t, "store round trips", backend.Calls("Try"), 1)

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		lease, _ := acct().Lock(ctx)
		defer lease.Unlock()
		err := audit(ctx) // the mistake: should be lease.Context(ctx)
		wantIs(t, err, pawl.ErrHeld, context.DeadlineExceeded)
		if !strings.Contains(err.Error(), "another lease of this client") {
			t.Errorf("the error does not name the holder: %v", err)
		}
		ctx = lease.Context(t.Context())
		inner, err := acct().Lock(ctx)
		if err != nil {
			t.Fatal(err)
		}
		want(t, "same token", inner.Token(), lease.Token())
		inner.Unlock()
		wantIs(t, inner.Unlock(), pawl.ErrNotHeld) // a handle counts once: the outer hold survives a double unlock
		want(t, "outer", lease.Err(), error(nil))
	})
}

func TestGoroutinesThatShareALeaseExcludeEachOther(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		var in, most atomic.Int32
		addLine := func(ctx context.Context) error {
			return locks.Mutex("doc:1").Do(ctx, func(ctx context.Context) error {
				most.Store(max(most.Load(), in.Add(1)))
				time.Sleep(10 * time.Millisecond)
				in.Add(-1)
				return locks.Mutex("doc:1").Do(ctx, func(context.Context) error { return nil }) // deeper still
			})
		}
		err := locks.Mutex("doc:1").Do(t.Context(), func(ctx context.Context) error {
			var g sync.WaitGroup
			errs := make([]error, 8)
			for i := range errs {
				g.Go(func() { errs[i] = addLine(ctx) })
			}
			g.Wait()
			return errors.Join(errs...)
		})
		want(t, "err", err, error(nil))
		wantSafe(t, "at once", most.Load(), int32(1))
	})
}

func TestHandlerReentersTheLockOfItsMiddleware(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		exclusive := func(next http.Handler) http.Handler {
			locks := locks.With(pawl.Options{Wait: 500 * time.Millisecond, Group: "user:{id}"})
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				err := locks.Mutex("user:"+r.Header.Get("User")).Do(r.Context(), func(ctx context.Context) error {
					next.ServeHTTP(w, r.WithContext(ctx))
					return nil
				})
				switch {
				case errors.Is(err, pawl.ErrHeld):
					http.Error(w, "one at a time", http.StatusConflict)
				case errors.Is(err, pawl.ErrLost): // the response is written already: log, metrics
				case err != nil:
					http.Error(w, err.Error(), http.StatusServiceUnavailable)
				}
			})
		}
		h := exclusive(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := locks.Mutex("user:u1").Do(r.Context(), func(context.Context) error { return nil }); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
		}))
		codes := make(chan int, 2)
		for range 2 {
			go func() {
				w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
				r.Header.Set("User", "u1")
				h.ServeHTTP(w, r.WithContext(t.Context()))
				codes <- w.Code
			}()
		}
		want(t, "codes", (<-codes)+(<-codes), http.StatusOK+http.StatusConflict)
	})
}

// The writer would run beside the other readers that are nested in the outer write lease.
func TestNoWriterInsideAnInnerReader(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		m := a.RWMutex("x")
		outer := t.must(m)
		ctx := outer.Context(t.Context())
		r1, err1 := m.TryRLock(ctx)
		r2, err2 := m.TryRLock(ctx)
		if err1 != nil || err2 != nil {
			t.Fatal(err1, err2)
		}
		for _, r := range []*pawl.Lease{r1, r2} {
			_, err := m.TryLock(r.Context(ctx))
			wantIs(t, err, pawl.ErrMismatch)
		}
		inner, err := m.TryRLock(r1.Context(ctx)) // reading deeper still is fine, but no way around the rule
		if err != nil {
			t.Fatal(err)
		}
		_, err = m.TryLock(inner.Context(ctx))
		wantIs(t, err, pawl.ErrMismatch)
		inner.Unlock()
		r1.Unlock()
		r2.Unlock()
		w, err := m.TryLock(ctx) // the outer lease writes: so may what is nested in it
		if err != nil {
			t.Fatal(err)
		}
		w.Unlock()
		outer.Unlock()
	})
}

// unnoticedDeadline is a context whose deadline passes without waking those that wait for it.
type unnoticedDeadline struct {
	context.Context
	passed atomic.Bool
}

func (c *unnoticedDeadline) Err() error {
	if c.passed.Load() {
		return context.DeadlineExceeded
	}
	return nil
}

// One deadline often ends both a wait to re-enter and the work of the outer lease. The waiter may wake up after both.
func TestWaitToReenterTimesOutAsItsOuterLeaseEnds(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		m := a.Mutex("x")
		outer := t.must(m)
		ctx := &unnoticedDeadline{Context: context.WithoutCancel(outer.Context(t.Context()))}
		sibling := t.got(t.lock(ctx, m))
		waiter := t.lock(ctx, m)
		t.waits(waiter)
		ctx.passed.Store(true)
		outer.Unlock()
		sibling.Unlock()
		wantIs(t, t.ended(waiter).err, pawl.ErrHeld, context.DeadlineExceeded)
	})
}
