package redislock_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	impl "github.com/pawl-lock/pawl/redislock/internal/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// wrongClock changes the arrival in each request, as if the wall clock of the process were ahead by so much.
type wrongClock struct {
	wire.Client
	ahead   time.Duration
	changed *atomic.Bool
}

var idAndArrival = regexp.MustCompile(`^(\S+:\d+) (\d+) (\d+)$`)

func (c wrongClock) Do(ctx context.Context, cmd wire.Command) wire.Result {
	cmd.Args = slices.Clone(cmd.Args)
	for i, arg := range cmd.Args {
		if parts := idAndArrival.FindStringSubmatch(arg); parts != nil {
			arrival, _ := strconv.ParseInt(parts[2], 10, 64)
			cmd.Args[i] = fmt.Sprintf("%s %d %s", parts[1], arrival+c.ahead.Microseconds(), parts[3])
			c.changed.Store(true)
		}
	}
	return c.Client.Do(ctx, cmd)
}

func withClock(t *testing.T, s *redistest.Server, ahead time.Duration) *redislock.Driver {
	client := wrongClock{dial.Over(connect(t, s)), ahead, new(atomic.Bool)}
	d := impl.New(client, nil, impl.Own, nil)
	t.Cleanup(func() {
		d.Close()
		if !client.changed.Load() {
			t.Error("no request had an arrival")
		}
	})
	return d
}

func arrivedAt(at time.Time) func(*driver.Request) { return func(r *driver.Request) { r.Arrival = at } }

func wantQueue(t *testing.T, d *redislock.Driver, name string, want ...*contender) {
	t.Helper()
	r, err := d.Inspect(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	var order []int
	for _, w := range r.Line {
		order = append(order, slices.IndexFunc(want, func(c *contender) bool { return c.r.ID == w.ID }))
	}
	if len(order) != len(want) || !slices.IsSorted(order) {
		t.Errorf("%s: the waiters are in the order %v, want all %d in ascending order", name, order, len(want))
	}
}

var queuedKinds = []driver.Kind{driver.Exclusive, driver.Write, driver.Permits}

func TestArrivalAndThenIDOrderTheQueue(t *testing.T) {
	t.Parallel()
	d := locktest.Open(t, redistest.Start(t).URL, nil)
	for _, kind := range queuedKinds {
		name, now := kind.String(), time.Now()
		waiter := func(arrival time.Time) *contender { return newContender(t, d, kind, name, arrivedAt(arrival)) }
		holder := waiter(now).get()
		tied := []*contender{waiter(now.Add(-time.Minute)), waiter(now.Add(-time.Minute))}
		if tied[0].r.ID > tied[1].r.ID {
			slices.Reverse(tied)
		}
		first, later, withoutArrival := waiter(now.Add(-time.Hour)), waiter(now.Add(-time.Second)), waiter(time.Time{})
		order := []*contender{first, tied[0], tied[1], later, withoutArrival}
		for _, w := range slices.Backward(order) {
			if held := w.refused(); held.By.ID != holder.r.ID {
				t.Errorf("%s: the holder is %q, want %q", name, held.By.ID, holder.r.ID)
			}
		}
		wantQueue(t, d, name, order...)
	}
}

// A client whose clock is behind could otherwise pass a waiter again and again, and one whose clock is ahead be passed.
func TestArrivalByAWrongClockGainsAndLosesNothing(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	right := locktest.Open(t, s.URL, nil)
	for _, ahead := range []time.Duration{-time.Hour, -10 * time.Second, 10 * time.Second, time.Hour} {
		wrong := withClock(t, s, ahead)
		for _, kind := range queuedKinds {
			name, now := fmt.Sprint(kind, ahead), time.Now()
			newContender(t, right, kind, name).get()
			order := []*contender{
				newContender(t, right, kind, name, arrivedAt(now.Add(-15*time.Second))),
				newContender(t, wrong, kind, name, arrivedAt(now.Add(-10*time.Second))),
				newContender(t, right, kind, name, arrivedAt(now.Add(-5*time.Second))),
			}
			for _, w := range slices.Backward(order) {
				w.refused()
			}
			wantQueue(t, right, name, order...)
		}
	}
}

// Nothing would notify a waiter that became the first of the queue while it fits. The documented ACL allows this.
func TestArrivalBeforeAllWaitersIsGranted(t *testing.T) {
	t.Parallel()
	_, url := limited(t, append([]string{"resetkeys"}, redistest.DocumentedACL(t, "doc.go")...)...)
	d := locktest.Open(t, url, nil)
	earlier := arrivedAt(time.Now().Add(-time.Minute))

	newContender(t, d, driver.Read, "shared").get()
	writer := newContender(t, d, driver.Write, "shared")
	writer.refused()
	newContender(t, d, driver.Read, "shared", earlier).get()
	wantQueue(t, d, "shared", writer)

	holder := newContender(t, d, driver.Exclusive, "mutex").get()
	newContender(t, d, driver.Fair, "mutex").refused() // It has the longest grace period.
	holder.release()
	newContender(t, d, driver.Exclusive, "mutex", earlier).get()
}
