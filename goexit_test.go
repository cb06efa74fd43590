package pawl_test

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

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
