package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// Each of five dead connections fails one request, which may be a Leave.
func TestAcquireOutlastsDeadConnectionsOfAPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dead atomic.Int32
		die := func(context.Context) error {
			if dead.Add(-1) >= 0 {
				return io.EOF
			}
			return nil
		}
		c := faultyClient(&faultyBackend{backend: memlock.New(), try: die, leave: die})
		defer c.Close()
		for _, f := range []func(context.Context) (*pawl.Lease, error){
			c.Mutex("x").TryLock, c.Mutex("x").Lock, c.RWMutex("r").TryRLock, c.Semaphore("s", 2).TryLock} {
			dead.Store(5)
			begin := time.Now()
			l, err := f(t.Context())
			if err != nil {
				t.Error(err)
			}
			t.Log(time.Since(begin))
			l.Unlock()
		}
	})
}

func TestResponseAfterTheTTLIsNeitherLostNorHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		c := faultyClient(&faultyBackend{backend: d, after: func(context.Context) error {
			time.Sleep(30 * time.Millisecond)
			return nil
		}}).With(pawl.Options{TTL: 20 * time.Millisecond})
		for _, f := range []func(context.Context) (*pawl.Lease, error){c.Mutex("x").TryLock, c.Mutex("x").Lock} {
			l, err := f(t.Context())
			if err == nil || errors.Is(err, pawl.ErrLost) || errors.Is(err, pawl.ErrHeld) {
				t.Error(l, err)
			}
			t.Log(err)
		}
		ran := false
		err := c.Mutex("x").Do(t.Context(), func(context.Context) error { ran = true; return nil })
		if ran || errors.Is(err, pawl.ErrLost) {
			t.Error(ran, err)
		}
		c.Close()
	})
}

// A fair waiter that was queued got its hold by a request of which an earlier copy had no response. When that hold is
// force-released, the place is left all the same: the copy may still arrive.
func TestForceReleasedHoldOfARepeatedRequestIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		var lose, left atomic.Int64
		c := faultyClient(&faultyBackend{backend: d, leave: func(context.Context) error { left.Add(1); return nil },
			after: func(context.Context) error {
				if lose.Add(-1) >= 0 {
					return io.EOF
				}
				return nil
			}})
		o := pawl.New(d.Share())
		first, _ := o.FairMutex("x").Lock(t.Context())
		got := make(chan *pawl.Lease)
		go func() { l, _ := c.FairMutex("x").Lock(t.Context()); got <- l }()
		synctest.Wait()
		lose.Store(1)
		first.Unlock()
		l := <-got
		i, _ := o.Inspect(t.Context(), "x")
		if err := o.Steal(t.Context(), "x", i.Holders[0]); err != nil {
			t.Fatal(err)
		}
		if err := l.Unlock(); !errors.Is(err, pawl.ErrLost) || left.Load() == 0 {
			t.Errorf("%sUnlock of a stolen lease: %v, and the place was left %d times",
				testkit.ViolationIf(err == nil), err, left.Load())
		}
		c.Close()
		o.Close()
	})
}

type throttled struct{ error }

func (throttled) RetryDelay() time.Duration { return time.Second }

func (e throttled) Unwrap() error { return e.error }

func TestTryLockOutlastsThrottling(t *testing.T) {
	for _, cause := range []error{errCertain, errBroken} {
		inWorld(t, func(t *world) {
			c, wire := t.process()
			wire.all("Try", fault{Never: true, Err: throttled{cause}})
			time.AfterFunc(1200*time.Millisecond, wire.heal)
			t.must(c.Mutex("x")).Unlock()

			wire.all("Try", fault{Never: true, Err: throttled{cause}})
			start := time.Now()
			_, err := c.Mutex("x").TryLock(t.Context())
			wantIs(t, err, pawl.ErrUnavailable, cause)
			want(t, "a TryLock that stays throttled returns after", time.Since(start), 2*time.Second)
		})
	}
}

var denial = fault{Never: true, Err: fmt.Errorf("forbidden: %w", driver.ErrDenied)}

// loops are the calls that use the backend until their context ends. Each calls ran about once a second.
var loops = map[string]func(ctx context.Context, t *world, c *pawl.Client, ran func()) error{
	"election": func(ctx context.Context, t *world, c *pawl.Client, ran func()) error {
		return c.Election("x").Run(ctx, "", func(ctx context.Context) error {
			ran()
			time.Sleep(time.Second)
			t.store.Expire("x")
			<-ctx.Done()
			return nil
		})
	},
	"schedule": func(ctx context.Context, _ *world, c *pawl.Client, ran func()) error {
		return c.Schedule("x", time.Second).Run(ctx, func(context.Context) error { ran(); return nil })
	},
}

func TestShortDenialEndsNoLoopThatHasWorked(t *testing.T) {
	for name, loop := range loops {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				c, wire := t.process()
				var runs atomic.Int64
				ended := make(chan answer, 1)
				go func() { ended <- answer{err: loop(t.Context(), t, c, func() { runs.Add(1) })} }()
				for range 4 { // together they last longer than one denial may
					time.Sleep(3 * time.Second)
					want(t, "it runs", runs.Swap(0) > 0, true)
					wire.all("Try", denial)
					time.Sleep(10 * time.Second)
					runs.Store(0)
					wire.heal()
				}
				t.waits(ended)
				wire.all("Try", denial)
				time.Sleep(35 * time.Second)
				wantIs(t, t.ended(ended).err, pawl.ErrDenied)
			})
		})
	}
}

func TestDenialOfOnlyItsMutexEndsASchedule(t *testing.T) {
	for _, period := range []time.Duration{time.Second, time.Hour} {
		t.Run(period.String(), func(t *testing.T) {
			inWorld(t, func(t *world) {
				var denying atomic.Bool
				c := pawl.New(testkit.WithFault(t.store.Share(), func(ctx context.Context, c testkit.Call) error {
					if denying.Load() && c.Method == "Try" && c.Request.Name == "x" {
						return denial.Err
					}
					return c.Send(ctx)
				})).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
				defer c.Close()
				ended := make(chan answer, 1)
				go func() { ended <- answer{err: c.Schedule("x", period).Run(t.Context(), nothing)} }()
				denyAtNextTick := func(d time.Duration) {
					time.Sleep(5 * time.Second)
					denying.Store(true)
					time.Sleep(time.Until(time.Now().Truncate(period).Add(period + d)))
					denying.Store(false)
				}
				for range 3 {
					denyAtNextTick(20 * time.Second)
					t.waits(ended)
				}
				denyAtNextTick(35 * time.Second)
				wantIs(t, t.ended(ended).err, pawl.ErrDenied)
			})
		})
	}
}

// The node starts at noon, and requests no lock until midnight.
func TestShortDenialAtTheFirstTickEndsNoSchedule(t *testing.T) {
	for name, c := range map[string]struct {
		denial time.Duration
		runs   int64
	}{"short": {3 * time.Second, 1}, "lasting": {35 * time.Second, 0}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				locks, wire := t.process()
				tick := time.Now().Truncate(24 * time.Hour).Add(24 * time.Hour)
				time.Sleep(time.Until(tick) - 12*time.Hour)
				var runs atomic.Int64
				count := func(context.Context) error { runs.Add(1); return nil }
				daily := locks.Schedule("x", 24*time.Hour).With(pawl.ScheduleOptions{SkipMissed: true})
				ended := make(chan answer, 1)
				go func() { ended <- answer{err: daily.Run(t.Context(), count)} }()

				time.Sleep(time.Until(tick) - time.Second)
				wire.all("Try", denial)
				time.Sleep(time.Second + c.denial)
				wire.heal()
				time.Sleep(time.Minute)

				want(t, "runs", runs.Load(), c.runs)
				if c.runs == 0 {
					wantIs(t, t.ended(ended).err, pawl.ErrDenied)
				} else {
					t.waits(ended)
				}
			})
		})
	}
}

// One outage is shorter than the TTL, so that no call returns its error.
func TestOutageEndsADenial(t *testing.T) {
	for name, loop := range map[string]func(context.Context, *pawl.Client) error{
		"election": func(ctx context.Context, c *pawl.Client) error { return c.Election("x").Run(ctx, "", nothing) },
		"schedule": func(ctx context.Context, c *pawl.Client) error { return c.Schedule("x", time.Hour).Run(ctx, nothing) },
	} {
		for _, outage := range []time.Duration{20 * time.Second, 32 * time.Second} {
			t.Run(fmt.Sprint(name, " ", outage), func(t *testing.T) {
				inWorld(t, func(t *world) {
					c, wire := t.process()
					if name == "election" {
						leader, _ := t.process()
						term, err := leader.Election("x").Campaign(t.Context(), "")
						want(t, "the leader's error", err, nil)
						defer term.Unlock()
					}
					ended := make(chan answer, 1)
					go func() { ended <- answer{err: loop(t.Context(), c)} }()
					time.Sleep(time.Hour - 15*time.Second)

					wire.all("Try", denial)
					time.Sleep(25 * time.Second)
					wire.all("Try", fault{Never: true, Err: errCertain})
					time.Sleep(outage)
					wire.all("Try", denial)
					time.Sleep(25 * time.Second)
					t.waits(ended)

					time.Sleep(10 * time.Second)
					wantIs(t, t.ended(ended).err, pawl.ErrDenied)
					wire.heal()
				})
			})
		}
	}
}

func TestDenialEndsALoopThatHasNeverWorked(t *testing.T) {
	for name, loop := range loops {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				c, wire := t.process()
				wire.all("Try", denial)
				start := time.Now()
				err := loop(t.Context(), t, c, func() {})
				want(t, "ErrDenied", errors.Is(err, pawl.ErrDenied), true)
				want(t, "after", time.Since(start), time.Duration(0))
			})
		})
	}
}

func TestTryLockDuringASilentReleaseIsNotErrHeld(t *testing.T) {
	inWorld(t, func(t *world) {
		c, wire := t.process()
		wire.all("Release", fault{After: 50 * time.Millisecond})
		t.must(c.Mutex("x")).Unlock()
		l := t.must(c.Mutex("x"))
		wire.next("Release", fault{Lost: true, Hang: true})
		go l.Unlock()
		time.Sleep(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
		defer cancel()
		_, err := c.Mutex("x").TryLock(ctx)
		if errors.Is(err, pawl.ErrHeld) {
			t.Errorf("nobody holds the lock, and the backend is silent: %v", err)
		}
		time.Sleep(5 * time.Second)
	})
}

// stubborn is a context that ends without waking whoever waits for it, as if both came in one instant.
type stubborn struct {
	context.Context
	ended context.Context
}

func (s stubborn) Err() error { return s.ended.Err() }

func TestWaiterSendsFewRequestsDuringAnOutage(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		held := t.must(b.Mutex("x"))
		waiting := t.lock(t.Context(), a.Mutex("x"))
		before := wire.Calls("Try") + wire.Calls("Leave")
		wire.cut(errBroken)
		time.Sleep(35 * time.Second) // it looks again after a third of a TTL, and fails for the rest
		if n := wire.Calls("Try") + wire.Calls("Leave") - before; n < 5 || n > 40 {
			t.Errorf("%d requests in 25 s", n)
		}
		t.waits(waiting)
		wire.reconnect()
		held.Unlock()
		time.Sleep(2 * time.Second)
		t.got(waiting).Unlock()
		want(t, "waiters", waiters(t), 0)
	})
}

// What the request may have acquired is released at once, when the backend responds again, or when it arrives late.
func TestLockWithoutAResponseIsCleanedUp(t *testing.T) {
	for _, c := range []struct {
		name string
		f    fault
		is   []error
	}{
		{"answer lost", fault{Lost: true}, nil},
		{"answer late", fault{After: 5 * time.Second}, []error{context.DeadlineExceeded}},
		{"request late", fault{Before: 5 * time.Second}, []error{context.DeadlineExceeded}},
		{"no answer", fault{Lost: true, Hang: true}, []error{context.DeadlineExceeded}},
		{"never sent", fault{Never: true}, nil},
	} {
		for _, cut := range []bool{false, true} {
			for _, try := range []bool{false, true} {
				t.Run(fmt.Sprint(c.name, " cut ", cut, " try ", try), func(t *testing.T) {
					inWorld(t, func(t *world) {
						a, wire := t.process()
						b, _ := t.process()
						wire.all("Try", c.f)
						ctx, cancel := context.WithTimeout(t.Context(), time.Second)
						defer cancel()
						if cut {
							wire.all("Leave", fault{Never: true, Err: errBroken})
						}
						f := a.Mutex("x").Lock
						if try {
							f = a.Mutex("x").TryLock
						}
						l, err := f(ctx)
						if l != nil {
							t.Fatal("a lease")
						}
						wire.all("Try", fault{})
						wantIs(t, err, c.is...)
						if !errors.Is(err, context.DeadlineExceeded) {
							wantIs(t, err, pawl.ErrUnknown)
						}
						if errors.Is(err, pawl.ErrHeld) {
							t.Errorf("%v: nobody holds it", err)
						}
						if u, ok := errors.AsType[*pawl.UnknownError](err); ok &&
							(u.Op != "lock" || time.Until(u.FreeBy) > pawl.DefaultTTL) {
							t.Errorf("got %#v", u)
						}
						if cut {
							time.Sleep(10 * time.Second)
							wire.heal()
							time.Sleep(2 * time.Second)
						}
						synctest.Wait()
						t.must(b.Mutex("x")).Unlock()
						time.Sleep(10 * time.Second) // the late request has arrived
						t.must(b.Mutex("x")).Unlock()
					})
				})
			}
		}
	}
}

func TestOneFailedRequestEndsNoWait(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		wire.next("Try", fault{After: time.Second, Lost: true})
		var waiting []<-chan answer
		for range 5 {
			waiting = append(waiting, t.lock(t.Context(), a.Mutex("x")))
		}
		time.Sleep(2 * time.Second)
		for _, ch := range waiting {
			t.got(ch).Unlock()
		}
	})
}

func TestOutageLongerThanTheTTLEndsAllWaits(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		wire.cut(errBroken)
		var waiting []<-chan answer
		for range 5 {
			waiting = append(waiting, t.lock(t.Context(), a.Mutex("x")))
		}
		time.Sleep(10 * time.Second)
		late := t.lock(t.Context(), a.Mutex("x"))
		time.Sleep(22 * time.Second)
		for _, ch := range waiting {
			err := t.ended(ch).err
			wantIs(t, err, errBroken)
			if errors.Is(err, pawl.ErrHeld) {
				t.Errorf("%v: nobody holds it", err)
			}
		}
		t.waits(late)
		begin := time.Now()
		_, err := a.Mutex("x").TryLock(t.Context())
		wantIs(t, err, errBroken)
		if d := time.Since(begin); d > time.Second {
			t.Errorf("a TryLock took %v", d)
		}
		wire.reconnect()
		time.Sleep(2 * time.Second)
		t.got(late).Unlock()
	})
}

func TestQueuedLockOutlastsAShortOutage(t *testing.T) {
	for _, err := range []error{errBroken, errCertain} {
		t.Run(err.Error(), func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				b, _ := t.process()
				held := t.must(b.Mutex("x"))
				waiting := t.lock(t.Context(), a.Mutex("x"))
				second := t.lock(t.Context(), a.Mutex("x"))
				wire.cut(err)
				time.Sleep(35 * time.Second) // it looks again after a third of a TTL
				t.waits(waiting)
				held.Unlock()
				wire.reconnect()
				time.Sleep(2 * time.Second)
				t.got(waiting).Unlock()
				t.got(second).Unlock()

				held = t.must(b.Mutex("x"))
				waiting = t.lock(t.Context(), a.Mutex("x"))
				second = t.lock(t.Context(), a.Mutex("x"))
				wire.cut(err)
				time.Sleep(45 * time.Second)
				for _, ch := range []<-chan answer{waiting, second} {
					wantIs(t, t.ended(ch).err, err)
				}
				wire.reconnect()
				held.Unlock()
			})
		})
	}
}

// A request that is withdrawn early costs a slow backend a grant and a cleanup, and serves nobody.
func TestTryLockWaitsForASlowResponse(t *testing.T) {
	inWorld(t, func(t *world) {
		c, wire := t.process()
		wire.next("Try", fault{After: 1800 * time.Millisecond})
		t.must(c.Mutex("x")).Unlock()
		want(t, "grants", t.ledger.grants["x"], 1)
	})
}

func TestTryLockWithoutAResponseIsCleanedUp(t *testing.T) {
	inWorld(t, func(t *world) {
		c, wire := t.process()
		other, _ := t.process()
		wire.next("Try", fault{After: time.Minute})
		_, err := c.Mutex("x").TryLock(t.Context())
		wantIs(t, err, pawl.ErrUnavailable, pawl.ErrUnknown)
		time.Sleep(time.Millisecond)
		t.must(other.Mutex("x")).Unlock()
	})
}
