package spec

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

func TestNewWithoutDriver(t *testing.T) {
	for _, d := range []driver.Driver{nil, (*memlock.Driver)(nil)} {
		func() {
			defer func() {
				if s, _ := recover().(string); !strings.Contains(s, "without a driver") {
					t.Errorf("New(%#v) panics with %q, want it to say that there is no driver", d, s)
				}
			}()
			pawl.New(d)
		}()
	}
}

func TestFromContextOfAnotherName(t *testing.T) {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	err := locks.Mutex("stock:1001").Do(t.Context(), func(ctx context.Context) error {
		return pawl.FromContext(ctx, "stock:10001").Err()
	})
	if !errors.Is(err, pawl.ErrNotHeld) || !strings.Contains(err.Error(), "FromContext") {
		t.Errorf("a lease that the context does not carry says %v", err)
	}
}

// go vet reports a copy of whatever has a field that can be locked.
func TestVetSeesCopiedLease(t *testing.T) {
	for f := range reflect.TypeFor[pawl.Lease]().Fields() {
		if reflect.PointerTo(f.Type).Implements(reflect.TypeFor[sync.Locker]()) {
			return
		}
	}
	t.Error("a Lease can be copied, and go vet says nothing")
}

func TestZeroMutexAndNilLeaseReturnErrors(t *testing.T) {
	_, err := new(pawl.Mutex).TryLock(t.Context())
	want(t, "zero mutex", err != nil, true)
	var l *pawl.Lease
	wantIs(t, l.Unlock(), pawl.ErrNotHeld)
	wantIs(t, context.Cause(l.Context(t.Context())), pawl.ErrNotHeld)
	<-l.Done()
	want(t, "name of a nil lease", l.Name(), "")
	want(t, "token of a nil lease", l.Token(), int64(0))
	locks := pawl.New(memlock.New())
	_, err = locks.With(pawl.Options{TTL: 30}).Mutex("x").Lock(t.Context()) // 30 ns: a unit is missing
	want(t, "unit slip", err != nil, true)
	_, err = locks.Mutex("").Lock(t.Context())
	want(t, "empty name", err != nil, true)
}
