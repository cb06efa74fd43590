package spec

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// The job ends before the clocks of the other nodes reach its tick.
func TestMinHoldRunsAShortJobOnOneNode(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, _ *pawl.Client) {
		var runs atomic.Int32
		sendInvoices := func(ctx context.Context) error { runs.Add(1); return nil }
		cron := pawl.Options{MinHold: 30 * time.Second, MaxHold: 10 * time.Minute}
		var wg sync.WaitGroup
		for node := range 3 {
			wg.Go(func() {
				locks := pawl.New(backend.Share()).With(cron)
				defer locks.Close()
				time.Sleep(time.Duration(node) * 200 * time.Millisecond) // clocks differ
				for range 4 {
					err := locks.Mutex("cron:invoices").TryDo(t.Context(), sendInvoices)
					if err != nil && !errors.Is(err, pawl.ErrHeld) {
						t.Error(err)
					}
					time.Sleep(time.Minute)
				}
			})
		}
		wg.Wait()
		wantSafe(t, "runs", runs.Load(), int32(4))
	})
}

// Others acquire the lock when the function returns, or after MaxHold and one TTL if it ignores its context.
func TestMaxHoldEndsWorkThatNeverReturns(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		long := locks.With(pawl.Options{MaxHold: time.Hour})
		start := time.Now()
		err := long.Mutex("rebuild").Do(t.Context(), func(ctx context.Context) error {
			<-ctx.Done()
			want(t, "stopped after", time.Since(start), time.Hour)
			return ctx.Err()
		})
		lost, ok := errors.AsType[*pawl.LostError](err)
		if !ok || lost.Reason != pawl.TooLong {
			t.Errorf("got %v", err)
		}
		// a function that ignores its context
		go long.Mutex("stuck").Do(t.Context(), func(context.Context) error { time.Sleep(3 * time.Hour); return nil })
		synctest.Wait()
		start = time.Now()
		other := pawl.New(backend.Share())
		lease, err := other.Mutex("stuck").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if d := time.Since(start); d > time.Hour+30*time.Second {
			t.Errorf("got in after %v", d)
		}
		lease.Unlock()
		other.Close()
		time.Sleep(3 * time.Hour)
	})
}

// It releases nothing while the work is running.
func TestMaxHoldEndsTheLeaseAndLetsTheHoldExpire(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(pawl.Options{MaxHold: 45 * time.Second})
		b, _ := t.process()
		l := t.must(a.Mutex("x"))
		begin := time.Now()
		work := l.Context(t.Context())
		<-work.Done()
		want(t, "ended after", time.Since(begin), 45*time.Second)
		lost, ok := errors.AsType[*pawl.LostError](context.Cause(work))
		if !ok || lost.Reason != pawl.TooLong {
			t.Errorf("got %v", context.Cause(work))
		}
		renewals := wire.Calls("Renew")
		_, err := b.Mutex("x").TryLock(t.Context())
		wantIs(t, err, pawl.ErrHeld)
		theirs := t.lock(t.Context(), b.Mutex("x"))
		time.Sleep(pawl.DefaultTTL)
		t.got(theirs).Unlock()
		want(t, "renewals", wire.Calls("Renew"), renewals)
		wantIs(t, l.Unlock(), pawl.ErrLost)

		l = t.must(a.Mutex("x"))
		time.Sleep(46 * time.Second)
		wantIs(t, l.Unlock(), pawl.ErrLost) // the work has stopped: freed at once
		t.must(b.Mutex("x")).Unlock()
	})
}

// Each lease has its own MaxHold, also after a hand-off, and a local waiter does not wait for a stuck holder.
func TestMaxHoldOfEachHolder(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process(pawl.Options{MaxHold: time.Second, TTL: 3 * time.Second})
		b, _ := t.process()
		outside := t.must(b.Mutex("x"))
		first := t.lock(t.Context(), a.Mutex("x"))
		second := t.lock(t.Context(), a.Mutex("x"))
		third := t.lock(t.Context(), a.Mutex("x"))
		outside.Unlock()
		l1 := t.got(first)
		time.Sleep(4 * time.Millisecond)
		l1.Unlock()
		l2 := t.got(second)
		want(t, "handed on", l1.ID() == l2.ID(), true)
		begin := time.Now()
		<-l2.Done()
		want(t, "second had", time.Since(begin), time.Second)
		time.Sleep(3 * time.Second) // the backend's hold runs out, though l2 is never unlocked
		l3 := t.got(third)
		l3.Unlock()
		l2.Unlock()
	})
}

// It counts from the acquisition, and applies to this process too.
func TestMinHoldKeepsTheNameHeldAfterUnlock(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process(pawl.Options{MinHold: 10 * time.Second})
		b, _ := t.process()
		l := t.must(a.Mutex("x"))
		begin := time.Now()
		time.Sleep(3 * time.Second)
		want(t, "unlock", l.Unlock(), error(nil))
		wantIs(t, l.Unlock(), pawl.ErrNotHeld)
		for _, c := range []*pawl.Client{a, b} {
			_, err := c.Mutex("x").TryLock(t.Context())
			wantIs(t, err, pawl.ErrHeld)
		}
		mine, theirs := t.lock(t.Context(), a.Mutex("x")), t.lock(t.Context(), b.Mutex("x"))
		var wg sync.WaitGroup
		for _, ch := range []<-chan answer{mine, theirs} {
			wg.Go(func() {
				l := (<-ch).l
				if d := time.Since(begin); d < 10*time.Second {
					t.Errorf("VIOLATION: taken after %v", d)
				}
				l.Unlock()
			})
		}
		wg.Wait()
		if d := time.Since(begin); d > 21*time.Second { // a's own MinHold may lie between
			t.Errorf("the second came after %v", d)
		}
		time.Sleep(20 * time.Second)
		l = t.must(a.Mutex("x"))
		time.Sleep(11 * time.Second)
		l.Unlock() // held for long enough
		t.must(b.Mutex("x")).Unlock()
	})
}

func TestMaxHoldOfALeaseOnALingeringHoldEndsInTime(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process(pawl.Options{Linger: 600 * time.Millisecond, MaxHold: 100 * time.Millisecond})
		t.must(a.Mutex("x")).Unlock()
		time.Sleep(200 * time.Millisecond)
		l := t.must(a.Mutex("x"))
		begin := time.Now()
		<-l.Done()
		want(t, "told after", time.Since(begin), 100*time.Millisecond)
		l.Unlock()
	})
}

// That is also true if the release reaches the backend late.
func TestMinHoldCountsFromTheStart(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(pawl.Options{MinHold: 10 * time.Second})
		b, _ := t.process()
		l := t.must(a.Mutex("x"))
		time.Sleep(time.Second)
		wire.all("Release", fault{Never: true})
		wantIs(t, l.Unlock(), pawl.ErrUnknown)
		time.Sleep(3 * time.Second)
		wire.heal()
		time.Sleep(2500 * time.Millisecond)
		_, err := b.Mutex("x").TryLock(t.Context())
		wantIs(t, err, pawl.ErrHeld) // 9.5 s have passed
		time.Sleep(time.Second)
		t.must(b.Mutex("x")).Unlock()
	})
}
