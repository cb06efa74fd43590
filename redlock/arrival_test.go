package redlock_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const (
	burstProcesses = 20
	burstWork      = roundTrip
)

// burst is many processes that request one name together, as at a cron tick, and reach the members in different orders.
type burst struct {
	members int
	first   func(*wire) // the fault of the first member, or nil
	older   int         // how many of the processes send no Arrival
}

// run returns how long it takes to serve each process once. It checks exclusion and the order of tokens.
func (b burst) run(t *testing.T, random testkit.Random) time.Duration {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	q := backends(b.members)
	began := time.Now()
	var holders, lastToken atomic.Int64
	var wg sync.WaitGroup
	for i := range burstProcesses {
		c, wires := q.client(t, equidistant)
		for _, w := range wires {
			w.set(distant(roundTrip/2+random.Duration(roundTrip/20), roundTrip/2))
			if i < b.older {
				w.set(withoutArrival)
			}
		}
		if b.first != nil {
			wires[0].set(b.first)
		}
		wg.Go(func() {
			time.Sleep(time.Duration(i)) // Otherwise the random IDs would decide the order.
			lease, err := c.Mutex("n").Lock(ctx)
			if err != nil {
				t.Error(err)
				return
			}
			defer lease.Unlock()
			others, before := holders.Add(1)-1, lastToken.Swap(lease.Token())
			if others > 0 || lease.Token() <= before {
				t.Errorf("VIOLATION: %d other holders, and token %d after %d", others, lease.Token(), before)
			}
			time.Sleep(burstWork)
			holders.Add(-1)
		})
	}
	wg.Wait()
	return time.Since(began)
}

func TestProcessesThatArriveTogetherAreServedWithoutDelay(t *testing.T) {
	const ideal = burstProcesses * (burstWork + 3*roundTrip) // a handover takes up to three round trips
	for name, b := range map[string]burst{
		"5 members":           {members: 5},
		"3 members, one down": {members: 3, first: refusing},
		"5 members, one down": {members: 5, first: refusing},
	} {
		var took []time.Duration
		for seed := range uint64(5) {
			bubble(t, func(t *testing.T) { took = append(took, b.run(t, testkit.NewRandom(seed))) })
		}
		slices.Sort(took)
		if median := took[len(took)/2]; median > ideal*5/4 {
			t.Errorf("%s: serving all processes took %v, want a median of at most %v", name, took, ideal*5/4)
		}
	}
}

func TestProcessesWithAndWithoutArrivalExcludeEachOther(t *testing.T) {
	for seed := range uint64(2) {
		bubble(t, func(t *testing.T) { burst{members: 5, older: burstProcesses / 2}.run(t, testkit.NewRandom(seed)) })
	}
}

// The requests reach each member in another order. The members order them by arrival, and equal arrivals by ID.
func TestMembersAgreeOnTheOrder(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		holder, _ := q.process(t, nil)
		get(t, holder)
		synctest.Wait() // for the vote of the last member
		waiters := []struct {
			id    string
			after time.Duration
		}{{"z:1", 0}, {"a:1", time.Microsecond}, {"b:1", time.Microsecond}}
		var wg sync.WaitGroup
		for i, waiter := range waiters {
			d, wires := q.process(t, nil)
			for member, w := range wires {
				w.set(distant(time.Duration((i+member)%3)*time.Millisecond, roundTrip))
			}
			wg.Go(func() {
				time.Sleep(waiter.after)
				_, _, _, err := try(t, d, request(waits, func(r *driver.Request) { r.ID = waiter.id }))
				wantIs(t, "Try", err, driver.ErrHeld)
			})
		}
		wg.Wait()
		synctest.Wait()
		for i, member := range q {
			r, err := member.Inspect(t.Context(), "n")
			check(t, err)
			var order []string
			for _, w := range r.Line {
				order = append(order, w.ID)
			}
			if want := []string{"z:1", "a:1", "b:1"}; !slices.Equal(order, want) {
				t.Errorf("member %d has the queue %v, want %v", i+1, order, want)
			}
		}
	})
}

// The first member is free and votes at once, but the others have an earlier waiter, which needs that vote if one fails.
func TestWaiterThatIsOutOfOrderHasNoPriority(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		earlier := request(waits, func(r *driver.Request) { r.Arrival = time.Now().Add(-time.Millisecond) })
		for _, member := range q[1:] {
			get(t, member.Share())
			try(t, member.Share(), earlier)
		}
		d, wires := q.process(t, nil)
		for _, w := range wires {
			w.set(slow(roundTrip))
		}
		_, _, _, err := try(t, d, request(waits))
		wantIs(t, "Try", err, driver.ErrHeld)
		time.Sleep(3 * roundTrip)
		if q[:1].holds("n") > 0 {
			t.Error("the waiter still has its vote after three round trips")
		}
		time.Sleep(time.Second) // for the requests in flight
	})
}
