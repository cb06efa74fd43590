package redlock_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

// Members that refuse a result as too large keep the hold, and the release is repeated with a shorter one.
func TestResultTooLargeForTheMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d := redlock.New([]driver.Driver{smallResults{memlock.New()}, smallResults{memlock.New()}, memlock.New()}, nil)
		defer d.Close()
		once := func(r *driver.Request) { r.Kind = driver.Once }
		h, _ := get(t, d, once)
		err := d.Release(t.Context(), h, driver.End{Keep: time.Minute, Value: []byte("too large")})
		wantIs(t, "Release", err, driver.ErrInvalid)
		if err := d.Release(t.Context(), h, driver.End{Keep: time.Minute, Value: []byte("x")}); err != nil {
			t.Error(err)
		}
		_, _, _, err = try(t, d, request(once))
		wantIs(t, "Try", err, driver.ErrDone)
	})
}

type smallResults struct{ *memlock.Driver }

func (s smallResults) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if len(end.Value) > 1 {
		return driver.ErrInvalid
	}
	return s.Driver.Release(ctx, h, end)
}

// Two majorities share a member, but two permits of three do not fill it: semaphores need more members.
func TestPermitsAreNotOverdrawn(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, c := range []struct{ members, limit, need int }{{3, 1, 2}, {3, 2, 3}, {3, 9, 3}, {5, 1, 3}, {5, 2, 4},
			{5, 3, 4}, {5, 4, 5}} {
			q := backends(c.members)
			// Every process reaches other members, just as many as are needed.
			got := 0
			for i := range 4 * c.members * c.limit {
				d, wires := q.process(t, nil)
				for j := range c.members - c.need {
					wires[(i+j)%c.members].set(refusing)
				}
				if _, _, _, err := try(t, d, request(func(r *driver.Request) {
					r.Kind, r.Limit = driver.Permits, c.limit
					r.TTL = redlock.DefaultMaxTTL // refusals take time here, and no permit may expire meanwhile
				})); err == nil {
					got++
				}
				synctest.Wait()
			}
			if got == 0 {
				t.Errorf("%d members, limit %d: no permit was granted", c.members, c.limit)
			} else if got > c.limit {
				t.Errorf("VIOLATION: %d members, limit %d: %d permits are out", c.members, c.limit, got)
			}
			d, wires := backends(c.members).process(t, nil)
			for _, w := range wires[c.need-1:] {
				w.set(refusing)
			}
			if _, _, _, err := try(t, d, request(func(r *driver.Request) {
				r.Kind, r.Limit = driver.Permits, c.limit
			})); err == nil {
				t.Errorf("VIOLATION: %d members, limit %d: a permit was granted by fewer than %d", c.members,
					c.limit, c.need)
			}
		}
	})
}

// A result that a majority remembers is found with any member down.
func TestOnceResultIsFoundWithAMemberDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		once := func(r *driver.Request) { r.Kind = driver.Once }
		for down := range 3 {
			q := backends(3)
			d, _ := q.process(t, nil)
			h, _ := get(t, d, once)
			if err := d.Release(t.Context(), h, driver.End{Keep: time.Minute, Value: []byte("v")}); err != nil {
				t.Fatal(err)
			}
			other, wires := q.process(t, nil)
			wires[down].set(refusing)
			_, _, _, err := try(t, other, request(once))
			var done *driver.DoneError
			if !errors.As(err, &done) || string(done.Value) != "v" {
				t.Errorf("%smember %d down: got %v", testkit.ViolationIf(err == nil), down+1, err)
			}
		}
	})
}
