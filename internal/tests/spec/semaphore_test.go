package spec

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// As many waiters get in as there are permits released, in one instant, those of other processes too.
func TestPermitsWakeAsManyAsFit(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		b, _ := t.process()
		var held []*pawl.Lease
		for range 5 {
			held = append(held, t.must(a.Semaphore("x", 5)))
		}
		var waiting []<-chan answer
		for i := range 12 {
			waiting = append(waiting, t.lock(t.Context(), []*pawl.Client{a, b}[i%2].Semaphore("x", 5)))
		}
		served := func() (n int) {
			for i, ch := range waiting {
				select {
				case a := <-ch:
					if a.err != nil {
						t.Fatal(a.err)
					}
					held, waiting[i] = append(held, a.l), nil
					n++
				default:
				}
			}
			return n
		}
		for _, free := range []int{3, 1, 5, 3} {
			begin := time.Now()
			for range free {
				held[0].Unlock()
				held = held[1:]
			}
			time.Sleep(time.Millisecond)
			want(t, "served", served(), free)
			if time.Since(begin) > time.Millisecond {
				t.Error("not at once")
			}
		}
		for _, l := range held {
			l.Unlock()
		}
	})
}

// A heavy request is not passed by the light ones that came after it, though they would fit.
func TestHeavyIsNotStarved(t *testing.T) {
	for _, c := range []struct {
		name string
		far  bool // the light one is in another process
	}{{"one process", false}, {"two processes", true}} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, _ := t.process()
				b := a
				if c.far {
					b, _ = t.process()
				}
				one, two := t.must(a.Semaphore("x", 3)), t.must(a.Semaphore("x", 3))
				heavy := t.lock(t.Context(), a.Semaphore("x", 3).Weight(3))
				light := t.lock(t.Context(), b.Semaphore("x", 3))
				_, err := b.Semaphore("x", 3).TryLock(t.Context())
				wantIs(t, err, pawl.ErrHeld)
				one.Unlock()
				t.waits(heavy)
				t.waits(light)
				two.Unlock()
				l := t.got(heavy)
				t.waits(light)
				l.Unlock()
				t.got(light).Unlock()
			})
		})
	}
}

// A permit passes to the next waiter of this process without the backend, if that one asks for as many.
func TestPermitHandOff(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		held := t.must(a.Semaphore("x", 1)) // nobody waits: one token, and back to the backend
		first := t.lock(t.Context(), a.Semaphore("x", 1))
		second := t.lock(t.Context(), a.Semaphore("x", 1))
		third := t.lock(t.Context(), a.Semaphore("x", 1))
		held.Unlock()
		l1 := t.got(first)
		releases := wire.Calls("Release")
		l1.Unlock()
		l2 := t.got(second)
		want(t, "the same hold", l1.ID() == l2.ID(), true)
		if l1.Token() == l2.Token() {
			t.Errorf("VIOLATION: two permits with the token %d", l1.Token())
		}
		want(t, "releases", wire.Calls("Release"), releases)
		l2.Unlock()
		t.got(third).Unlock()
		want(t, "waiters", waiters(t), 0)
	})
}

// A permit does not pass to a waiter that asks for more or fewer.
func TestPermitHandOffToEqualsOnly(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		held := t.must(a.Semaphore("x", 2).Weight(2))
		first := t.lock(t.Context(), a.Semaphore("x", 2))
		second := t.lock(t.Context(), a.Semaphore("x", 2).Weight(2))
		third := t.lock(t.Context(), a.Semaphore("x", 2))
		held.Unlock()
		l1 := t.got(first)
		t.waits(second)
		l1.Unlock()
		l2 := t.got(second)
		want(t, "the same hold", l1.ID() == l2.ID(), false)
		r, _ := t.store.Inspect(t.Context(), "x")
		want(t, "permits taken", r.Holds[0].Permits, 2)
		t.waits(third)
		l2.Unlock()
		t.got(third).Unlock()
	})
}

// A request for more permits is refused at once.
func TestLimitOfTheBackendAppliesToAll(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		l := t.must(a.Semaphore("x", 5))
		t.must(b.Semaphore("x", 9).Weight(4)).Unlock()
		_, err := b.Semaphore("x", 9).Weight(5).TryLock(t.Context())
		wantIs(t, err, pawl.ErrHeld)
		_, err = b.Semaphore("x", 9).Weight(6).TryLock(t.Context())
		wantIs(t, err, pawl.ErrMismatch)
		wantText(t, err, "a semaphore of 5 permits, so a request for 6 can never be granted", "lower the weight")
		_, err = b.Semaphore("x", 9).Weight(6).Lock(t.Context())
		wantIs(t, err, pawl.ErrMismatch)
		_, err = b.Mutex("x").Lock(t.Context())
		wantIs(t, err, pawl.ErrMismatch)
		n := wire.Calls("Enter")
		for _, c := range []struct {
			limit, weight int
			text          string
		}{{5, 6, "could never be acquired"}, {5, 0, "weight 0"}, {5, -1, "weight -1"}, {0, 1, "limit 0"},
			{-3, 1, "limit -3"}} {
			_, err = a.Semaphore("x", c.limit).Weight(c.weight).Lock(t.Context())
			wantIs(t, err, pawl.ErrInvalid)
			wantText(t, err, c.text)
		}
		want(t, "calls for them", wire.Calls("Enter"), n)
		l.Unlock()
	})
}

// A permit expires like any lease, and only that one.
func TestPermitExpires(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		b, _ := t.process(pawl.Options{TTL: 3 * time.Second, NoKeepalive: true})
		mine, theirs := t.must(a.Semaphore("x", 2)), t.must(b.Semaphore("x", 2))
		waiting := t.lock(t.Context(), a.Semaphore("x", 2))
		time.Sleep(3 * time.Second)
		t.got(waiting).Unlock()
		wantIs(t, theirs.Err(), pawl.ErrLost)
		want(t, "the other permit", mine.Err(), error(nil))
		wantIs(t, theirs.Unlock(), pawl.ErrLost)
		want(t, "unlock", mine.Unlock(), error(nil))
	})
}

// A semaphore is not re-entered: whoever has a permit and asks for another one waits like everybody.
func TestSemaphoreDoesNotReenter(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process(pawl.Options{Wait: time.Second})
		l := t.must(a.Semaphore("x", 1))
		_, err := a.Semaphore("x", 1).Lock(l.Context(t.Context()))
		wantIs(t, err, pawl.ErrHeld, errDeadline)
		l.Unlock()
	})
}

func TestSemaphoreAdmitsUpToItsLimit(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		slots := locks.Semaphore("render", 5)
		var now, most atomic.Int32
		var wg sync.WaitGroup
		for range 40 {
			wg.Go(func() {
				err := slots.Do(t.Context(), func(ctx context.Context) error {
					most.Store(max(most.Load(), now.Add(1)))
					time.Sleep(time.Second)
					now.Add(-1)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		wantSafe(t, "most", most.Load(), int32(5))
		big, err := slots.Weight(4).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, err = slots.Weight(2).TryLock(t.Context())
		wantIs(t, err, pawl.ErrHeld)
		// the limit in the backend counts for everybody
		_, err = locks.Semaphore("render", 6).Weight(2).TryLock(t.Context())
		wantIs(t, err, pawl.ErrHeld)
		big.Unlock()
		_, err = slots.Weight(6).TryLock(t.Context())
		want(t, "6 of 5 is refused at once", err != nil && !errors.Is(err, pawl.ErrHeld), true)
	})
}

// 1,000 goroutines wait for a semaphore of which another client holds all permits but one.
func TestCrowdIsServedWithinTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		other := pawl.New(d.Share())
		s := &faultyBackend{backend: d, try: func(context.Context) error { time.Sleep(time.Millisecond); return nil }}
		c := faultyClient(s)
		held, _ := other.Semaphore("s", 100).Weight(99).Lock(t.Context())
		var wg sync.WaitGroup
		var in, most atomic.Int64
		for range 1000 {
			wg.Go(func() {
				l, err := c.Semaphore("s", 100).Lock(t.Context())
				if err != nil {
					t.Error(err)
					return
				}
				most.Store(max(most.Load(), in.Add(1)))
				time.Sleep(10 * time.Millisecond)
				in.Add(-1)
				l.Unlock()
			})
		}
		time.Sleep(time.Second)
		n := s.tries.Load()
		held.Unlock()
		wg.Wait()
		t.Log("requests while 1 of 100 was free for a second:", n, "in the end:", s.tries.Load(), "most at once",
			most.Load())
		if most.Load() > 100 {
			t.Errorf("VIOLATION: %d holders of 100 permits", most.Load())
		}
		c.Close()
		other.Close()
	})
}

// A semaphore is never re-entered. A wait is reported only if the caller's own permits leave no room.
func TestWaitForOwnPermits(t *testing.T) {
	for weight, warnings := range map[int]int32{1: 0, 2: 1} {
		bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
			var logged atomic.Int32
			s := locks.With(pawl.Options{Wait: 3 * time.Second, Logger: loggerOf(func(record string) {
				if strings.Contains(record, "own lease") {
					logged.Add(1)
				}
			})}).Semaphore("s", 2)
			other, _ := s.Lock(t.Context())
			defer other.Unlock()
			wantIs(t, s.Do(t.Context(), func(ctx context.Context) error {
				return s.Weight(weight).Do(pawl.FromContext(ctx, "s").Context(ctx), nothing)
			}), pawl.ErrHeld)
			want(t, "warnings", logged.Load(), warnings)
		})
	}
}

func TestResizeSaysThatTheSemaphoreIsUnused(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		err := locks.Semaphore("exports", 5).Resize(t.Context())
		wantIs(t, err, pawl.ErrNotHeld)
		wantText(t, err, `"exports"`, "is not in use", "pass the new limit to its next user")
		want(t, "it matches ErrUnavailable", errors.Is(err, pawl.ErrUnavailable), false)
		want(t, "it matches ErrUnknown", errors.Is(err, pawl.ErrUnknown), false)
	})
}
