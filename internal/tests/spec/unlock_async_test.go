package spec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/client/carried"
	"github.com/pawl-lock/pawl/internal/client/pending"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

var asyncUnlock = pawl.Options{AsyncUnlock: true}

// releaseTime is how long each release of an asyncProcess takes to reach the backend.
const releaseTime = time.Second

func (t *world) asyncProcess(os ...pawl.Options) (*pawl.Client, *wire) {
	c, wire := t.process(append(os, asyncUnlock)...)
	wire.all("Release", fault{Before: releaseTime})
	return c, wire
}

// lockTypes has a lock of each type with the name x. Any two of them exclude each other, except two readers.
func lockTypes(c *pawl.Client) map[string]pawl.Locker {
	return map[string]pawl.Locker{"mutex": c.Mutex("x"), "fair": c.FairMutex("x"), "write": c.RWMutex("x"),
		"read": c.RWMutex("x").RLocker(), "semaphore": c.Semaphore("x", 1)}
}

func timeOf(f func()) time.Duration {
	begin := time.Now()
	f()
	return time.Since(begin)
}

func TestAsyncUnlockDoesNotWaitForTheRelease(t *testing.T) {
	for name := range lockTypes(nil) {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.asyncProcess()
				lock := lockTypes(a)[name]
				want(t, "the time of Do", timeOf(func() { want(t, "Do", lock.Do(t.Context(), nothing), nil) }), time.Duration(0))
				synctest.Sleep(releaseTime)

				l := t.must(lock)
				want(t, "the time of Unlock", timeOf(func() { want(t, "Unlock", l.Unlock(), nil) }), time.Duration(0))
				wantIs(t, l.Err(), pawl.ErrNotHeld)
				wantIs(t, l.Unlock(), pawl.ErrNotHeld)

				synctest.Sleep(releaseTime)
				want(t, "releases", wire.Calls("Release"), 2)
			})
		})
	}
}

func TestSameClientLocksAgainDuringAnAsyncRelease(t *testing.T) {
	calls := map[string]func(pawl.Locker, context.Context) (*pawl.Lease, error){"Lock": pawl.Locker.Lock, "TryLock": pawl.Locker.TryLock}
	for first := range lockTypes(nil) {
		for second := range lockTypes(nil) {
			for name, call := range calls {
				t.Run(first+"/"+second+"/"+name, func(t *testing.T) {
					inWorld(t, func(t *world) {
						a, _ := t.asyncProcess()
						t.must(lockTypes(a)[first]).Unlock()

						begin := time.Now()
						l, err := call(lockTypes(a)[second], t.Context())
						if took := time.Since(begin); err != nil || took > releaseTime {
							t.Fatalf("got %v after %v", err, took)
						}
						l.Unlock()
					})
				})
			}
		}
	}
}

// A Lock of the same type goes straight to its queue, so a free permit is not delayed, and fair waiters keep their order.
func TestLockDoesNotWaitForTheAsyncReleaseOfAnotherPermit(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess()
		want(t, "the time of two calls", timeOf(func() {
			for range 2 {
				want(t, "Do", a.Semaphore("x", 2).Do(t.Context(), nothing), nil)
			}
		}), time.Duration(0))
	})
}

func TestLockBehindAnAsyncReleaseHasNoTimeLimit(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess()
		b, _ := t.process()
		other := t.must(b.RWMutex("x").RLocker())
		time.AfterFunc(10*time.Second, func() { other.Unlock() })

		t.must(a.RWMutex("x").RLocker()).Unlock()
		want(t, "Do", a.RWMutex("x").Do(t.Context(), nothing), nil)
	})
}

func TestAsyncUnlockKeepsAHoldThatAnotherLeaseUses(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.asyncProcess()
		first, second := t.must(a.RWMutex("x").RLocker()), t.must(a.RWMutex("x").RLocker())
		defer second.Unlock()

		first.Unlock()
		synctest.Sleep(releaseTime)
		want(t, "releases", wire.Calls("Release"), 0)
	})
}

// Readers with the same options share a hold, and the options of the hold decide how it is released.
func TestReaderWithoutAsyncUnlockWaitsBesideOneWithIt(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		wire.all("Release", fault{Before: releaseTime})
		first := t.must(a.With(asyncUnlock).RWMutex("x").RLocker())
		second := t.must(a.RWMutex("x").RLocker())

		first.Unlock()
		want(t, "the time of Unlock", timeOf(func() { second.Unlock() }), releaseTime)
	})
}

// The limit of a semaphore's first user lasts for as long as the name is in use.
func TestNewLimitAppliesAfterAnAsyncUnlock(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess()
		t.must(a.Semaphore("x", 2)).Unlock()

		l, err := a.Semaphore("x", 5).Lock(t.Context())
		want(t, "Lock", err, nil)
		defer l.Unlock()
		info, _ := a.Inspect(t.Context(), "x")
		want(t, "the limit", info.Limit, 5)
	})
}

func TestCloseEndsTheWaitBehindAnAsyncRelease(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess()
		t.must(a.Mutex("x")).Unlock()
		time.AfterFunc(releaseTime/2, func() { a.Close() })

		want(t, "the time of TryLock", timeOf(func() {
			wantIs(t, a.Mutex("x").TryDo(t.Context(), nothing), pawl.ErrClosed)
		}), releaseTime/2)
		synctest.Sleep(releaseTime)
	})
}

func TestWaitBehindASilentAsyncReleaseEndsInTime(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(asyncUnlock)
		wire.all("Release", fault{Never: true, Hang: true})
		defer wire.heal()
		fails := func(name string, after time.Duration, cause error, call func() (*pawl.Lease, error)) {
			t.must(a.FairMutex(name)).Unlock()
			begin := time.Now()
			_, err := call()
			if took := time.Since(begin); !errors.Is(err, cause) || errors.Is(err, pawl.ErrHeld) || took != after {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, took, cause, after)
			}
		}

		fails("try", 2*time.Second, pawl.ErrUnavailable, func() (*pawl.Lease, error) { return a.FairMutex("try").TryLock(t.Context()) })
		fails("wait", time.Second, pawl.ErrUnavailable, func() (*pawl.Lease, error) {
			return a.With(pawl.Options{Wait: time.Second}).RWMutex("wait").Lock(t.Context())
		})
		fails("cancel", time.Second, context.Canceled, func() (*pawl.Lease, error) {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)
			return a.FairMutex("cancel").TryLock(ctx)
		})
	})
}

func TestTryLockCountsTheAsyncReleaseInItsTimeLimit(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.asyncProcess()
		t.must(a.FairMutex("x")).Unlock()
		wire.next("Try", fault{Never: true, Hang: true})
		want(t, "the time of TryLock", timeOf(func() {
			wantIs(t, a.FairMutex("x").TryDo(t.Context(), nothing), pawl.ErrUnavailable)
		}), 2*time.Second)
	})
}

func TestCloseWaitsForAsyncReleases(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess()
		b, _ := t.process()
		t.must(a.Mutex("x")).Unlock()
		wantIs(t, b.Mutex("x").TryDo(t.Context(), nothing), pawl.ErrHeld)

		want(t, "Close", a.Close(), nil)
		t.must(b.Mutex("x")).Unlock()
	})
}

func TestAsyncReleasesAreBounded(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess()
		cycle := func(i int) { t.must(a.Mutex(fmt.Sprint(i))).Unlock() }
		for range 2 {
			want(t, "the time of those that fit", timeOf(func() {
				for i := range pending.Max {
					cycle(i)
				}
			}), time.Duration(0))
			want(t, "the time of one more", timeOf(func() { cycle(-1) }), releaseTime)
			synctest.Wait()
		}
	})
}

func TestFailedAsyncReleaseIsRetried(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(asyncUnlock)
		b, _ := t.process()
		wire.all("Release", fault{Never: true})
		want(t, "Unlock", t.must(a.Mutex("x")).Unlock(), nil)

		time.Sleep(5 * time.Second)
		wire.heal()
		time.Sleep(3 * time.Second)
		t.must(b.Mutex("x")).Unlock()
	})
}

// Each of these calls promises that the backend has, or no longer has, an entry when it returns.
func TestCallsThatWaitDespiteAsyncUnlock(t *testing.T) {
	for name, call := range map[string]func(t *world, a *pawl.Client){
		"a result": func(t *world, a *pawl.Client) {
			pawl.Once(t.Context(), a, "x", time.Hour, func(context.Context) (int, error) { return 1, nil })
		},
		"a failed Once": func(t *world, a *pawl.Client) {
			pawl.Once(t.Context(), a, "x", time.Hour, func(context.Context) (int, error) { return 0, errGaveUp })
		},
		"a Once that its function unlocks": func(t *world, a *pawl.Client) {
			pawl.Once(t.Context(), a, "x", time.Hour, func(ctx context.Context) (int, error) {
				pawl.FromContext(ctx, "x").Unlock()
				return 0, errGaveUp
			})
		},
		"a job of gocronlock without a plan": func(t *world, a *pawl.Client) {
			a.Mutex("x").TryDo(context.WithValue(t.Context(), plan.UnplannedKey{}, true), nothing)
		},
		"a minimum hold": func(t *world, a *pawl.Client) {
			t.must(a.With(pawl.Options{MinHold: time.Hour}).Mutex("x")).Unlock()
		},
		"the hold that the command keeps": func(t *world, a *pawl.Client) {
			carried.UnlockAndKeep(t.must(a.Mutex("x")).Context(t.Context()), time.Hour)
		},
		"the rollback of All": func(t *world, a *pawl.Client) {
			b, _ := t.process()
			l := t.must(b.Mutex("y"))
			defer l.Unlock()
			wantIs(t, pawl.All(a.Mutex("x"), a.Mutex("y")).TryDo(t.Context(), nothing), pawl.ErrHeld)
		},
		"a leader": func(t *world, a *pawl.Client) {
			ctx, cancel := context.WithCancel(t.Context())
			a.Election("x").Run(ctx, "a", func(context.Context) error { cancel(); return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, _ := t.asyncProcess()
				want(t, "the time of the call", timeOf(func() { call(t, a) }), releaseTime)
			})
		})
	}
}

// The next tick needs the job's mutex, so that must be free before this one is recorded.
func TestTickWaitsForItsReleasesDespiteAsyncUnlock(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(asyncUnlock)
		b, _ := t.process()
		turn, err := a.Schedule("job", time.Hour).Try(t.Context(), time.Now())
		if err != nil {
			t.Fatal(err)
		}

		wire.next("Release", fault{Before: releaseTime}, fault{Before: releaseTime})
		if took := timeOf(func() { want(t, "End", turn.End(true), nil) }); took < 2*releaseTime {
			t.Errorf("End took %v, want the time of both releases", took)
		}
		t.must(b.Mutex("job")).Unlock()
	})
}

func TestLossThatOnlyAnAsyncReleaseRevealsIsReported(t *testing.T) {
	inWorld(t, func(t *world) {
		var log strings.Builder
		var released error
		a, _ := t.asyncProcess(pawl.Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), OnEvent: func(e pawl.Event) {
			if e.Op == pawl.Released {
				released = e.Err
			}
		}})
		want(t, "Do", a.Mutex("kept").Do(t.Context(), nothing), nil)
		synctest.Sleep(releaseTime)
		want(t, "the log after a release", log.String(), "")

		want(t, "Do", a.Mutex("x").Do(t.Context(), nothing), nil)
		t.store.Expire("x")
		synctest.Sleep(releaseTime)
		wantIs(t, released, pawl.ErrLost)
		wantText(t, errors.New(log.String()), "pawl: lock lost", "lock=x")
	})
}

func TestKnownLossIsReturnedDespiteAsyncUnlock(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess(pawl.Options{MaxHold: time.Second})
		err := a.Mutex("x").Do(t.Context(), func(ctx context.Context) error { <-ctx.Done(); return nil })
		wantIs(t, err, pawl.ErrLost)
	})
}

func TestHookThatEndsAnAsyncReleaseBlocksNothing(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess(pawl.Options{OnEvent: func(e pawl.Event) {
			if e.Op == pawl.Released {
				runtime.Goexit()
			}
		}})
		for range 2 {
			t.must(a.FairMutex("x")).Unlock()
		}
	})
}

// Web frameworks reuse the context of a request once its handler has returned.
func TestAsyncReleaseDoesNotUseTheCallersContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend, ctx, traced := testkit.TraceReleases(t.Context(), memlock.New())
		locks := pawl.New(backend).With(asyncUnlock)
		want(t, "Do", locks.Mutex("x").Do(ctx, nothing), nil)
		locks.Close()
		want(t, "releases with the caller's values", traced.Load(), int64(0))
	})
}

// readCounter is a context that counts the reads of its values.
type readCounter struct {
	context.Context
	reads atomic.Int64
}

func (c *readCounter) Value(key any) any {
	c.reads.Add(1)
	return c.Context.Value(key)
}

func TestEventOfAnAsyncReleaseDoesNotReadTheCallersContext(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.asyncProcess(pawl.Options{OnEvent: func(pawl.Event) {}})
		ctx := &readCounter{Context: context.Background()}
		want(t, "Do", a.Mutex("x").Do(ctx, nothing), nil)

		ctx.reads.Store(0)
		synctest.Sleep(releaseTime)
		want(t, "reads after Do has returned", ctx.reads.Load(), int64(0))
	})
}

// A tracer ends its span at Released, and a gauge of holders must not count two.
func TestAsyncReleaseIsTracedBeforeTheNextAcquisition(t *testing.T) {
	type key struct{}
	inWorld(t, func(t *world) {
		var events []string
		a, _ := t.asyncProcess(pawl.Options{Trace: func(ctx context.Context, e pawl.Event) context.Context {
			if e.Op != pawl.Waiting {
				events = append(events, fmt.Sprint(e.Op, " ", ctx.Value(key{}), " after ", e.Took))
			}
			return ctx
		}})
		for call := range 2 {
			want(t, "Do", a.Mutex("x").Do(context.WithValue(t.Context(), key{}, call), nothing), nil)
		}

		a.Close()
		want(t, "the events", strings.Join(events, ", "),
			"acquired 0 after 0s, released 0 after 0s, acquired 1 after 1s, released 1 after 0s")
	})
}
