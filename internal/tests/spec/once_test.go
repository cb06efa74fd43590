package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

func TestOnceRunsItsFunctionOncePerWindow(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		type Order struct{ ID int }
		n := 0
		create := func(key string) (Order, error) {
			return pawl.Once(t.Context(), locks, "order:"+key, 24*time.Hour, func(ctx context.Context) (Order, error) {
				time.Sleep(100 * time.Millisecond)
				n++
				if n == 1 {
					return Order{}, errors.New("card service down") // not remembered
				}
				return Order{ID: n}, nil
			})
		}
		_, err := create("k1")
		want(t, "first", err != nil, true)
		var wg sync.WaitGroup
		for range 20 { // double clicks
			wg.Go(func() {
				o, err := create("k1")
				if err != nil || o.ID != 2 {
					t.Errorf("%sgot %+v, %v, want the result of the second run", testkit.ViolationIf(err == nil), o, err)
				}
			})
		}
		wg.Wait()
		wantSafe(t, "created", n, 2)
		time.Sleep(25 * time.Hour)
		o, _ := create("k1")
		want(t, "after the window", o.ID, 3)
		time.Sleep(25 * time.Hour)
	})
}

func TestLockInsideAOnceOfItsNameIsAMismatch(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		_, err := pawl.Once(t.Context(), locks, "order:1", time.Hour, func(ctx context.Context) (int, error) {
			return 0, locks.Mutex("order:1").Do(ctx, func(context.Context) error { return nil })
		})
		wantIs(t, err, pawl.ErrMismatch)
	})
}

func TestPausedRunCannotOverwriteALaterResult(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		other := pawl.New(backend.Share())
		defer other.Close()
		slow := make(chan error, 1)
		go func() {
			_, err := pawl.Once(t.Context(), locks, "k", time.Hour, func(context.Context) (string, error) {
				time.Sleep(time.Second)
				return "slow", nil
			})
			slow <- err
		}()
		synctest.Wait()
		backend.Expire("k")
		v, err := pawl.Once(t.Context(), other, "k", time.Hour, func(context.Context) (string, error) {
			return "fast", nil
		})
		wantSafe(t, "second run", v+errText(err), "fast")
		wantIs(t, <-slow, pawl.ErrLost)
		v, err = pawl.Once(t.Context(), other, "k", time.Hour, func(context.Context) (string, error) {
			return "third", nil
		})
		want(t, "recorded", v+errText(err), "fast")
		_, err = pawl.Once(t.Context(), other, "k2", 0, func(context.Context) (int, error) { return 0, nil })
		wantIs(t, err, pawl.ErrInvalid)
		_, err = pawl.Once(t.Context(), other, "k3", time.Hour, func(ctx context.Context) (int, error) {
			return pawl.Once(ctx, other, "k3", time.Hour, func(context.Context) (int, error) { return 0, nil })
		})
		wantIs(t, err, pawl.ErrInvalid)
		time.Sleep(2 * time.Hour)
	})
}

// After a release with an unknown outcome, Once reports success only if its result is in the backend.
func TestOnceAfterALostResponse(t *testing.T) {
	for applied, wantErr := range map[bool]error{true: nil, false: pawl.ErrUnknown} {
		synctest.Test(t, func(t *testing.T) {
			backend, first := memlock.New(), true
			locks := pawl.New(testkit.WithFault(backend, func(ctx context.Context, c testkit.Call) error {
				if c.Method != "Release" || !first {
					return c.Send(ctx)
				}
				if first = false; applied {
					c.Send(ctx)
				} else {
					backend.Wipe()
				}
				return io.EOF
			}))
			defer locks.Close()
			_, err := pawl.Once(t.Context(), locks, "x", time.Hour, func(context.Context) (int, error) { return 1, nil })
			wantIs(t, err, wantErr)
			v, err := pawl.Once(t.Context(), locks, "x", time.Hour, func(context.Context) (int, error) { return 2, nil })
			wantSafe(t, "the next call", fmt.Sprint(v, errText(err)), "1")
		})
	}
}

func TestSuccessAfterALossIsRecorded(t *testing.T) {
	for name, lose := range map[string]func(*memlock.Driver){
		"noticed":   func(d *memlock.Driver) { d.Expire("k") },
		"unnoticed": (*memlock.Driver).Wipe,
		"MaxHold":   func(*memlock.Driver) { time.Sleep(2 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
				ctx, leave := context.WithCancel(t.Context())
				v, err := pawl.Once(ctx, locks.With(pawl.Options{MaxHold: time.Minute}), "k", time.Hour,
					func(context.Context) (string, error) {
						lose(backend)
						leave()
						return "first", nil
					})
				want(t, "the first result", v, "first")
				wantIs(t, err, pawl.ErrLost)

				v, err = pawl.Once(t.Context(), locks, "k", time.Hour, func(context.Context) (string, error) { return "second", nil })
				wantSafe(t, "the next call", v+errText(err), "first")
			})
		})
	}
}

func TestResultOfWhichJSONKeepsNothingIsRefused(t *testing.T) {
	type receipt struct {
		id    string
		cents int
	}
	charge := func(context.Context) (receipt, error) {
		t.Error("VIOLATION: the function ran, and later callers will get an empty result")
		return receipt{"r", 1}, nil
	}
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		_, err := pawl.Once(t.Context(), locks, "k", time.Hour, charge)
		wantIs(t, err, pawl.ErrInvalid)
		if text := errText(err); !strings.Contains(text, "receipt.id") || !strings.Contains(text, "export") {
			t.Errorf("the error names no field or no remedy: %s", text)
		}

		// The key is free. A run that is recorded with such a type still counts.
		_, err = pawl.Once(t.Context(), locks, "k", time.Hour, func(context.Context) (struct{}, error) { return struct{}{}, nil })
		wantIs(t, err, nil)
		_, err = pawl.Once(t.Context(), locks, "k", time.Hour, charge)
		wantIs(t, err, nil)
	})
}

func TestLargeIDInAnInterfaceIsReplayedExactly(t *testing.T) {
	first := map[string]any{"id": int64(1<<62 + 1), "price": 9.5, "name": "caf\xe9"}
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		for range 2 {
			v, err := pawl.Once(t.Context(), locks, "k", time.Hour, func(context.Context) (map[string]any, error) { return first, nil })
			if err != nil || v["id"] != first["id"] || v["price"] != first["price"] || v["name"] != first["name"] {
				t.Errorf("VIOLATION: got %v, %v, want %v", v, err, first)
			}
		}
	})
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
		"lost in JSON":            {100, errors.New("declined"), pawl.ErrNoResult},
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

// The callers of a Once whose run took longer than they wait still learn its result.
func TestOverloadedOnceReturnsItsResult(t *testing.T) {
	inWorld(t, func(t *world) {
		client := t.distant(1)[0]
		var run sync.Once
		result := rush(5*time.Millisecond, func(int) error {
			ctx, cancel := context.WithCancel(context.Background())
			defer time.AfterFunc(time.Second, cancel).Stop()
			defer cancel()
			_, err := pawl.Once(ctx, client, "x", time.Hour, func(context.Context) (int, error) {
				run.Do(func() { time.Sleep(1500 * time.Millisecond) })
				return 1, nil
			})
			return err
		})
		t.wantServed(result, 190)
	})
}

// The backend fails when the function returns, as in a failover. The TTL is 30 s.
func TestOnceWaitsUntilItsResultIsRecorded(t *testing.T) {
	for name, c := range map[string]struct {
		outage, timeout time.Duration
		want            error
		least, most     time.Duration
	}{
		"the backend returns":        {8 * time.Second, time.Hour, nil, 8 * time.Second, 10 * time.Second},
		"the context ends first":     {8 * time.Second, 5 * time.Second, pawl.ErrUnknown, 5 * time.Second, 5 * time.Second},
		"the context ends at once":   {8 * time.Second, time.Second, pawl.ErrUnknown, 2 * time.Second, 3 * time.Second},
		"the lease would have ended": {time.Minute, time.Hour, pawl.ErrUnknown, 20 * time.Second, 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				locks, wire := t.process(pawl.Options{TTL: 30 * time.Second})
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				began := time.Now()
				got, err := pawl.Once(ctx, locks, "x", time.Hour, func(context.Context) (int, error) {
					wire.all("Release", fault{Never: true, Err: errCertain})
					time.AfterFunc(c.outage, wire.heal)
					return 7, nil
				})
				if took := time.Since(began); got != 7 || !errors.Is(err, c.want) || took < c.least || took > c.most {
					t.Errorf("after %v: %d, %v", took, got, err)
				}
				time.Sleep(c.outage + time.Minute)
			})
		})
	}
}
