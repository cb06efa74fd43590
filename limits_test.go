package pawl_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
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

func TestOnceWithoutItsResult(t *testing.T) {
	for name, c := range map[string]struct {
		limit   int
		result  any
		wantErr error
	}{
		"at the limit":            {100, strings.Repeat("x", 98), nil},
		"above the limit":         {100, strings.Repeat("x", 99), pawl.ErrNoResult},
		"rejected by the backend": {0, strings.Repeat("x", 99), pawl.ErrNoResult},
		"not JSON":                {100, math.Inf(1), pawl.ErrNoResult},
	} {
		t.Run(name, func(t *testing.T) {
			locks := pawl.New(limited{memlock.New(), driver.Limits{Result: c.limit}, 100})
			defer locks.Close()
			runs := 0
			for i := range 2 {
				v, err := pawl.Once(t.Context(), locks, "x", time.Hour, func(context.Context) (any, error) {
					runs++
					return c.result, nil
				})
				wantIs(t, err, c.wantErr)
				want(t, "the caller has the result", v == c.result, i == 0 || err == nil)
			}
			if runs != 1 {
				t.Errorf("VIOLATION: %d runs", runs)
			}
		})
	}
}

// rejectsOnce is a backend that rejects its first release, whatever its size.
type rejectsOnce struct {
	*memlock.Driver
	rejected atomic.Bool
}

func (d *rejectsOnce) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if !d.rejected.Swap(true) {
		return driver.ErrInvalid
	}
	return d.Driver.Release(ctx, h, end)
}

func TestShortResultIsNotReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(&rejectsOnce{Driver: memlock.New()})
		defer locks.Close()
		for i := range 2 {
			v, err := pawl.Once(t.Context(), locks, "x", time.Hour, func(context.Context) (int, error) { return 7 + i, nil })
			wantIs(t, err, nil)
			want(t, "result", v, 7)
		}
	})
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
