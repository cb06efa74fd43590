package spec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// handlerFunc is a log handler that calls a function for each record. The handlers of package slog hold a mutex while
// they write, and a wait for a mutex stops fake time.
type handlerFunc func(record string)

func (f handlerFunc) Enabled(context.Context, slog.Level) bool { return true }
func (f handlerFunc) WithAttrs([]slog.Attr) slog.Handler       { return f }
func (f handlerFunc) WithGroup(string) slog.Handler            { return f }

func (f handlerFunc) Handle(_ context.Context, r slog.Record) error {
	record := r.Message
	for a := range r.Attrs {
		record += " " + a.String()
	}
	f(record)
	return nil
}

func loggerOf(f func(record string)) *slog.Logger { return slog.New(handlerFunc(f)) }

// withBadCallbacks runs test in fake time for each kind of callback and each way in which it can misbehave. The hooks
// misbehave on renewals and losses, which the client reports from the background.
func withBadCallbacks(t *testing.T, test func(t *testing.T, o pawl.Options)) {
	background := func(e pawl.Event) bool { return e.Op == pawl.Renewed || e.Op == pawl.Lost }
	callbacks := map[string]func(bad func()) pawl.Options{
		"Logger": func(bad func()) pawl.Options { return pawl.Options{Logger: loggerOf(func(string) { bad() })} },
		"OnEvent": func(bad func()) pawl.Options {
			return pawl.Options{Logger: slog.New(slog.DiscardHandler), OnEvent: func(e pawl.Event) {
				if background(e) {
					bad()
				}
			}}
		},
		"Trace": func(bad func()) pawl.Options {
			return pawl.Options{Logger: slog.New(slog.DiscardHandler),
				Trace: func(ctx context.Context, e pawl.Event) context.Context {
					if background(e) {
						bad()
					}
					return ctx
				}}
		},
	}
	for name, options := range callbacks {
		for fault, bad := range map[string]func(end <-chan struct{}){
			"is slow": func(<-chan struct{}) { time.Sleep(10 * time.Millisecond) },
			"blocks":  func(end <-chan struct{}) { <-end },
			"panics":  func(<-chan struct{}) { panic("a bug in the callback") },
			"exits":   func(<-chan struct{}) { runtime.Goexit() },
		} {
			t.Run(name+" "+fault, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					end := make(chan struct{})
					defer time.Sleep(time.Hour)
					defer close(end)
					o := options(func() { bad(end) })
					o.TTL = 2 * time.Second
					test(t, o)
				})
			})
		}
	}
}

// lockMany acquires the mutexes "0" to "99" and returns the contexts of their leases.
func lockMany(t *testing.T, c *pawl.Client) (contexts []context.Context) {
	for i := range 100 {
		l, err := c.Mutex(fmt.Sprint(i)).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		contexts = append(contexts, l.Context(t.Context()))
	}
	return contexts
}

func TestCallbacksDoNotDelayExpiry(t *testing.T) {
	withBadCallbacks(t, func(t *testing.T, o pawl.Options) {
		backend := memlock.New()
		a, b := pawl.New(backend).With(o), pawl.New(backend.Share())
		defer a.Close()
		contexts := lockMany(t, a)
		time.Sleep(o.TTL / 2)
		backend.Break(errors.New("connection refused"))
		time.Sleep(o.TTL * 9 / 10) // the holds have expired
		for i, ctx := range contexts {
			l, err := b.Mutex(fmt.Sprint(i)).TryLock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if l.Unlock(); ctx.Err() == nil {
				t.Errorf("VIOLATION: lock %d has a second holder while the context of the first is live", i)
				return
			}
		}
	})
}

// A driver reports losses from its own goroutine, which must not run user code. Other leases are still renewed.
func TestCallbacksDoNotDelayRevocationOrRenewal(t *testing.T) {
	withBadCallbacks(t, func(t *testing.T, o pawl.Options) {
		backend := memlock.New()
		c := pawl.New(backend).With(o)
		defer c.Close()
		contexts := lockMany(t, c)
		go func() {
			for i := range 50 {
				backend.Expire(fmt.Sprint(i))
			}
		}()
		for _, wait := range []time.Duration{time.Millisecond, 5 * o.TTL} {
			time.Sleep(wait)
			for i, ctx := range contexts {
				if i < 50 && ctx.Err() == nil {
					t.Fatalf("VIOLATION: lock %d was revoked and its context is live", i)
				} else if i >= 50 && ctx.Err() != nil {
					t.Fatalf("lock %d was not renewed: %v", i, context.Cause(ctx))
				}
			}
		}
	})
}

func TestCallbacksDoNotDelayClose(t *testing.T) {
	withBadCallbacks(t, func(t *testing.T, o pawl.Options) {
		c := pawl.New(memlock.New()).With(o)
		contexts := lockMany(t, c)
		var closed atomic.Bool
		go func() { c.Close(); closed.Store(true) }()
		synctest.Wait()
		for i, ctx := range contexts {
			if ctx.Err() == nil {
				t.Fatalf("VIOLATION: the context of lock %d is live after Close", i)
			}
		}
		time.Sleep(o.TTL + 5*time.Second)
		want(t, "Close has returned", closed.Load(), true)
	})
}

// A hook that panics in the caller's goroutine leaves no lock behind, and the panic is logged once.
func TestPanickingHookLeavesNoLock(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		var records atomic.Int32
		c := locks.With(pawl.Options{OnEvent: func(pawl.Event) { panic("a bug") },
			Trace:  func(context.Context, pawl.Event) context.Context { return nil },
			Logger: loggerOf(func(string) { records.Add(1) })})
		for range 2 {
			want(t, "TryDo", c.Mutex("x").TryDo(t.Context(), func(context.Context) error { return nil }), nil)
		}
		synctest.Wait()
		want(t, "log records", records.Load(), int32(1))
	})
}

// The contexts of a lease and of those nested in it end before its Released event.
func TestUnlockCancelsBeforeItsEvent(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		var inner *pawl.Lease
		m := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
			if e.Op == pawl.Released && inner.Context(context.Background()).Err() == nil {
				t.Error("the nested lease is live during the Released event of the outer one")
			}
		}}).Mutex("x")
		outer, _ := m.Lock(t.Context())
		inner, _ = m.Lock(outer.Context(context.Background()))
		outer.Unlock()
		inner.Unlock()
	})
}

// slowContext delays the cancellation of its children, which calls Done, as if that goroutine were descheduled.
type slowContext struct {
	context.Context
	slow atomic.Bool
}

func (c *slowContext) Done() <-chan struct{} {
	if c.slow.Load() {
		time.Sleep(time.Millisecond)
	}
	return c.Context.Done()
}

// The contexts of a lease end before the next local caller has the lock, also without hooks.
func TestUnlockCancelsBeforeTheNextHolder(t *testing.T) {
	for _, how := range []string{"hand-off", "re-entry"} {
		bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
			m, ctx := locks.With(pawl.Options{Linger: time.Second}).Mutex("x"), t.Context()
			if how == "re-entry" {
				outer, _ := m.Lock(ctx)
				defer outer.Unlock()
				ctx = outer.Context(ctx)
			}
			first, _ := m.Lock(ctx)
			parent := &slowContext{Context: t.Context()}
			a, b := first.Context(parent), first.Context(parent)
			result := make(chan error)
			go func() {
				result <- m.Do(ctx, func(context.Context) error {
					if a.Err() == nil || b.Err() == nil {
						t.Errorf("VIOLATION: two live contexts after a %s", how)
					}
					return nil
				})
			}()
			synctest.Wait()
			parent.slow.Store(true)
			wantIs(t, first.Unlock(), nil)
			wantIs(t, <-result, nil)
		})
	}
}

// The goroutine that ended a lease may still be cancelling its contexts when the holder unlocks it.
func TestUnlockCancelsALostLeaseBeforeItReleases(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		l, _ := locks.With(pawl.Options{MaxHold: time.Second}).Mutex("x").Lock(t.Context())
		older := l.Context(t.Context())
		parent := &slowContext{Context: t.Context()}
		newer := l.Context(parent)
		parent.slow.Store(true)
		<-newer.Done()
		wantIs(t, l.Unlock(), pawl.ErrLost)
		wantIs(t, context.Cause(older), pawl.ErrLost)
		time.Sleep(time.Second)
	})
}

// testing.T.Fatal ends its goroutine, also in a hook.
func TestGoexitInAHookLeavesNoHold(t *testing.T) {
	work := func(context.Context) error {
		time.Sleep(time.Millisecond)
		return nil
	}
	for _, op := range []pawl.Op{pawl.Waiting, pawl.Acquired, pawl.Released} {
		for _, contended := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				locks := pawl.New(memlock.New())
				defer locks.Close()
				exiting := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
					if e.Op == op {
						runtime.Goexit()
					}
				}})
				go exiting.Mutex("m").Do(t.Context(), work)
				synctest.Wait()
				if !contended { // Otherwise the next caller waits for a hand-off.
					time.Sleep(time.Second)
				}
				if err := locks.With(pawl.Options{Wait: time.Second}).Mutex("m").Do(t.Context(), work); err != nil {
					t.Errorf("at %v, contended %v: %v", op, contended, err)
				}
			})
		}
	}
}

func TestGoexitInAHookLeavesNoLockOfAJob(t *testing.T) {
	calls := map[string]func(context.Context, *pawl.Schedule){
		"Run": func(ctx context.Context, s *pawl.Schedule) { s.Run(ctx, func(context.Context) error { return nil }) },
		"Try": func(ctx context.Context, s *pawl.Schedule) {
			turn, _ := s.Try(ctx, time.Now())
			turn.End(true)
		},
	}
	for name, call := range calls {
		for _, op := range []pawl.Op{pawl.Waiting, pawl.Acquired, pawl.Released} {
			for _, lock := range []string{"job", "job@2000-01-01T00:00:00Z"} {
				synctest.Test(t, func(t *testing.T) {
					locks := pawl.New(memlock.New())
					defer locks.Close()
					exiting := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
						if e.Op == op && e.Name == lock {
							runtime.Goexit()
						}
					}})
					go call(t.Context(), exiting.Schedule("job", time.Hour))
					time.Sleep(time.Second)
					for info := range locks.List(t.Context(), "") {
						t.Errorf("%s at %v of %s: %s is still held", name, op, lock, info.Name)
					}
				})
			}
		}
	}
}

func TestGoexitInAHookLeavesNoLockOfAll(t *testing.T) {
	work := func(context.Context) error { return nil }
	calls := map[string]func(*pawl.Multi, context.Context, func(context.Context) error) error{
		"Do": (*pawl.Multi).Do, "TryDo": (*pawl.Multi).TryDo}
	for name, call := range calls {
		for _, op := range []pawl.Op{pawl.Waiting, pawl.Acquired, pawl.Released} {
			for _, lastIsHeld := range []bool{false, true} { // If it is, All releases the others by itself.
				synctest.Test(t, func(t *testing.T) {
					locks := pawl.New(memlock.New())
					defer locks.Close()
					if lastIsHeld {
						l, _ := locks.Mutex("c").Lock(t.Context())
						defer l.Unlock()
					}
					exiting := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
						if e.Op == op && e.Name == "b" {
							runtime.Goexit()
						}
					}})
					go call(pawl.All(exiting.Mutex("a"), exiting.Mutex("b"), exiting.Mutex("c")), t.Context(), work)
					time.Sleep(time.Second)
					if err := pawl.All(locks.Mutex("a"), locks.Mutex("b")).TryDo(t.Context(), work); err != nil {
						t.Errorf("%s at %v, last lock held %v: %v", name, op, lastIsHeld, err)
					}
				})
			}
		}
	}
}
