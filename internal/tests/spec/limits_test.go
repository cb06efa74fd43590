package spec

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// limited is a backend that states limits, and rejects results above rejectAbove without having stated that.
type limited struct {
	*memlock.Driver
	limits      driver.Limits
	rejectAbove int
}

func (d limited) Limits() driver.Limits { return d.limits }

func (d limited) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if len(end.Value) > d.rejectAbove {
		return driver.ErrInvalid
	}
	return d.Driver.Release(ctx, h, end)
}

func TestSizesAreCheckedUpFront(t *testing.T) {
	d := limited{Driver: memlock.New(), limits: driver.Limits{Value: 10, Holder: 20}}
	locks := pawl.New(d).With(pawl.Options{Holder: "12345"})
	defer locks.Close()
	for extra, wantErr := range []error{nil, pawl.ErrInvalid} {
		before := d.Calls("Enter")
		wantIs(t, locks.With(pawl.Options{Note: strings.Repeat("n", 15+extra)}).Mutex("x").Do(t.Context(), nothing),
			wantErr)
		wantIs(t, locks.Election("e").Run(t.Context(), strings.Repeat("v", 10+extra), nothing), wantErr)
		want(t, "requests", d.Calls("Enter")-before, 2-2*extra)
	}
}

func TestLongestDurations(t *testing.T) {
	const longest = time.Duration(math.MaxInt64)
	for _, d := range []time.Duration{longest, longest.Truncate(time.Millisecond), longest / 2} {
		bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
			other := pawl.New(backend.Share())
			wantIs(t, locks.With(pawl.Options{TTL: d}).Mutex("x").Do(t.Context(), nothing), pawl.ErrInvalid)

			c := locks.With(pawl.Options{Wait: d, MaxHold: d, MinHold: d, Linger: d, Slice: d})
			wantIs(t, c.Mutex("x").Do(t.Context(), func(ctx context.Context) error {
				time.Sleep(time.Minute)
				return ctx.Err()
			}), nil)
			runs := 0
			for range 2 {
				time.Sleep(24 * time.Hour)
				_, err := pawl.Once(t.Context(), locks, "o", d, func(context.Context) (int, error) {
					runs++
					return 0, nil
				})
				wantIs(t, err, nil)
			}
			if err := other.Mutex("x").TryDo(t.Context(), nothing); runs != 1 || !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("VIOLATION: %d runs of a Once, and TryDo during MinHold returns %v", runs, err)
			}
		})
	}
}

func TestAttachAcceptsTheLongestTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(memlock.New()).With(pawl.Options{TTL: driver.MaxTTL})
		defer locks.Close()
		l, _ := locks.Mutex("x").Lock(t.Context())
		ticket, err := l.Detach()
		wantIs(t, err, nil)
		l, err = locks.Attach(t.Context(), ticket)
		wantIs(t, err, nil)
		want(t, "TTL", l.TTL(), driver.MaxTTL)
		l.Unlock()
	})
}

func TestNamesHaveUpTo4096BytesAndNeverCollide(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		for _, name := range []string{"", strings.Repeat("x", 4097)} {
			for kind, k := range map[string]pawl.Locker{"mutex": a.Mutex(name), "fair": a.FairMutex(name),
				"rw": a.RWMutex(name), "reader": a.RWMutex(name).RLocker(), "semaphore": a.Semaphore(name, 1)} {
				for _, f := range []func(context.Context) (*pawl.Lease, error){k.Lock, k.TryLock} {
					l, err := f(t.Context())
					wantIs(t, err, pawl.ErrInvalid)
					wantText(t, err, "name")
					if l != nil || len(err.Error()) > 200 {
						t.Errorf("%s: lease %v, error %v", kind, l, err)
					}
				}
			}
		}
		want(t, "calls", wire.Calls("Enter"), 0)
		names := []string{"x", "X", " x", "x ", "x/y", "x/", "/x", "{x}", "{x", "x\x00", "x\x00y", "\xff", "\xfe", "é",
			"e\u0301", "x\n", "%s", "*", "..", strings.Repeat("x", 4096), strings.Repeat("x", 4095),
			strings.Repeat("x", 4095) + "y"}
		for _, name := range names {
			l := t.must(a.Mutex(name))
			want(t, "name", l.Name(), name)
			defer l.Unlock()
		}
		for _, name := range names {
			_, err := a.Mutex(name).TryLock(t.Context())
			wantIs(t, err, pawl.ErrHeld)
			he, _ := errors.AsType[*pawl.HeldError](err)
			want(t, "name of the error", he.Name, name)
		}
	})
}
