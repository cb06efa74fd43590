package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

func TestOnlyOneOfManyUnlocksSucceeds(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		l := t.must(a.Mutex("x"))
		wire.next("Release", fault{After: time.Second})
		var mu sync.Mutex
		var ok, again int
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				err := l.Unlock()
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err == nil:
					ok++
				case errors.Is(err, pawl.ErrNotHeld):
					again++
				default:
					t.Error(err)
				}
			})
		}
		wg.Wait()
		want(t, "unlocked, told", fmt.Sprint(ok, again), "1 7")
		want(t, "releases", wire.Calls("Release"), 1)
		wantIs(t, l.Err(), pawl.ErrNotHeld)
	})
}

// Unlock returns within its timeout. The name is free as soon as the backend responds, and by FreeBy if it never does.
func TestUnconfirmedUnlockContinuesInTheBackground(t *testing.T) {
	for _, c := range []struct {
		name string
		f    fault
		is   error
	}{
		{"refused", fault{Never: true, Err: errBroken}, errBroken},
		{"no answer", fault{Never: true, Hang: true}, context.DeadlineExceeded},
		{"never sent", fault{Never: true, Err: errCertain}, errCertain},
	} {
		for _, heals := range []bool{true, false} {
			t.Run(fmt.Sprint(c.name, " heals ", heals), func(t *testing.T) {
				inWorld(t, func(t *world) {
					a, wire := t.process()
					b, _ := t.process()
					l := t.must(a.Mutex("x"))
					work := l.Context(t.Context())
					time.Sleep(15 * time.Second)
					wire.all("Release", c.f)
					begin := time.Now()
					err := l.Unlock()
					wantIs(t, err, pawl.ErrUnknown, c.is)
					if d := time.Since(begin); d > 3*time.Second+20*time.Millisecond {
						t.Errorf("took %v", d)
					}
					u, ok := errors.AsType[*pawl.UnknownError](err)
					if !ok || u.Op != "unlock" || u.Name != "x" || time.Until(u.FreeBy) > pawl.DefaultTTL {
						t.Fatalf("got %#v", err)
					}
					wantText(t, err, `unlock "x"`, "outcome unknown", "at the latest")
					wantIs(t, context.Cause(work), pawl.ErrNotHeld)
					_, err = b.Mutex("x").TryLock(t.Context())
					wantIs(t, err, pawl.ErrHeld)
					if heals {
						time.Sleep(5 * time.Second)
						wire.heal()
						time.Sleep(pawl.DefaultTTL / 4) // one attempt may hang that long
						time.Sleep(2 * time.Second)
					} else {
						time.Sleep(time.Until(u.FreeBy))
					}
					t.must(b.Mutex("x")).Unlock()
				})
			})
		}
	}
}

func TestUnlockRetriesAfterALostResponse(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		l := t.must(a.Mutex("x"))
		wire.next("Release", fault{Lost: true})
		want(t, "unlock", l.Unlock(), error(nil))
		want(t, "releases", wire.Calls("Release"), 2)
		t.must(b.Mutex("x")).Unlock()
	})
}

func TestUnlockEndsSoonAfterTheLeaseDeadline(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(pawl.Options{TTL: time.Second})
		l := t.must(a.Mutex("x"))
		wire.cut(errBroken)
		time.Sleep(time.Until(l.Deadline()) - 10*time.Millisecond)
		begin := time.Now()
		wantIs(t, l.Unlock(), pawl.ErrUnknown)
		if d := time.Since(begin); d > 130*time.Millisecond {
			t.Errorf("took %v", d)
		}
		wire.reconnect()
	})
}

// It reports the loss, releases what the backend still has, and leaves the next holder alone.
func TestUnlockAfterTheLoss(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(pawl.Options{TTL: 3 * time.Second})
		b, _ := t.process()
		l := t.must(a.Mutex("x"))
		wire.cut(errBroken)
		<-l.Done()
		wire.reconnect()
		wantIs(t, l.Unlock(), pawl.ErrLost) // the backend would keep it for another 300 ms
		synctest.Wait()
		next := t.must(b.Mutex("x"))
		wantIs(t, l.Unlock(), pawl.ErrNotHeld)
		wantIs(t, l.Err(), pawl.ErrLost)
		time.Sleep(time.Minute)
		want(t, "the next holder", next.Err(), error(nil))
		next.Unlock()
	})
}

func TestAnotherGoroutineMayUnlock(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		jobs := make(chan *pawl.Lease)
		done := make(chan struct{})
		go func() {
			for l := range jobs {
				time.Sleep(time.Second)
				if err := l.Unlock(); err != nil {
					t.Error(err)
				}
			}
			close(done)
		}()
		for range 3 {
			l, err := locks.Mutex("printer").Lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			jobs <- l
		}
		close(jobs)
		<-done
	})
}

// A repeated release that finds no hold reports a loss if the driver knows that the first one was not applied.
func TestRepeatedReleaseFindsNoHold(t *testing.T) {
	for second, wantErr := range map[error]error{driver.ErrRevoked: pawl.ErrLost, driver.ErrNotHeld: nil} {
		synctest.Test(t, func(t *testing.T) {
			responses := []error{io.EOF, second}
			locks := pawl.New(testkit.WithFault(memlock.New(), func(ctx context.Context, c testkit.Call) (err error) {
				if c.Method != "Release" {
					return c.Send(ctx)
				}
				err, responses = responses[0], responses[1:]
				return err
			}))
			defer locks.Close()
			wantIs(t, locks.Mutex("x").Do(t.Context(), nothing), wantErr)
		})
	}
}

// The first request is applied without a response, the second is refused, and the third finds no hold.
func TestRepeatedUnlockIsNoLoss(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		l := t.must(a.Mutex("x"))
		wire.next("Release", fault{Lost: true}, fault{Never: true, Err: errCertain})
		want(t, "unlock", l.Unlock(), error(nil))
	})
}

// A renewal in flight must not extend a hold beyond the FreeBy of its Unlock.
func TestUnlockOutlivesARenewal(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		l := t.must(a.Mutex("x"))
		wire.all("Renew", fault{Before: 4 * time.Second, Recall: true})
		for n := wire.Calls("Renew"); ; time.Sleep(time.Millisecond) { // until one is on its way
			wire.mu.Lock()
			out := wire.out
			wire.mu.Unlock()
			if out > 0 {
				want(t, "arrived", wire.Calls("Renew"), n)
				break
			}
		}
		wire.all("Release", fault{Never: true})
		begin := time.Now()
		err := l.Unlock()
		if d := time.Since(begin); d > 3*time.Second {
			t.Errorf("unlock took %v", d)
		}
		unknown, ok := errors.AsType[*pawl.UnknownError](err)
		if !ok {
			t.Fatalf("got %v, want an *UnknownError", err)
		}
		time.Sleep(time.Until(unknown.FreeBy))
		t.must(pawl.New(t.store.Share()).Mutex("x")).Unlock()
	})
}
