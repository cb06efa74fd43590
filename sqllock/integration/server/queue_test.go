package server_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// A replica is a driver with one request, and the statements that it sends.
type replica struct {
	*sqllock.Driver
	*contender
	sent *recorder
}

// With notifications a lease takes one statement each to join a long queue, to acquire and to release. Only the release
// notifies, and nobody polls.
func testLeaseInALongQueueTakesThreeStatements(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	const name = "long queue"
	var queue []replica
	for i := range 8 {
		r := replica{}
		r.Driver, r.sent = s.recorded(t)
		if i == 0 {
			r.contender = mustAcquire(t, r.Driver, name, time.Minute)
		} else {
			r.contender = mustWait(t, r.Driver, name, time.Minute)
		}
		queue = append(queue, r)
	}
	for _, r := range queue {
		eventually(t, "it listens", func() bool { return r.Waiting() == "notifications" })
	}
	eventually(t, "a lease takes three statements", func() bool { // Each waiter also polls once a second.
		for _, r := range queue {
			r.sent.drain()
		}
		holder, next := queue[0], queue[1]
		mustRelease(t, holder.Driver, holder.contender)
		select {
		case <-next.signals:
		case <-time.After(soon):
			t.Fatal("the first waiter was not notified")
		}
		if _, err := next.place.Try(within(t, soon), 1); err != nil {
			requeue(t, queue, name)
			return false
		}
		holder.contender = mustWait(t, holder.Driver, name, time.Minute)
		queue = append(queue[1:], holder)
		time.Sleep(20 * time.Millisecond) // A poll would have been sent by now.
		statements, notifying := 0, 0
		for _, r := range queue {
			for _, text := range r.sent.drain() {
				if strings.Contains(text, name) || strings.Contains(text, fmt.Sprintf("%x", name)) {
					statements++
				}
				if strings.Contains(text, `"c":"pawl_`) {
					notifying++
				}
			}
		}
		t.Logf("%d statements, of which %d notify", statements, notifying)
		return statements == 3 && notifying == 1
	})
}

// requeue builds the queue anew, after a busy machine has made its first waiter miss its grace period.
func requeue(t *testing.T, queue []replica, name string) {
	for _, r := range queue[1:] {
		check(t, r.place.Leave(within(t, soon)))
	}
	queue[0].contender = mustAcquire(t, queue[0].Driver, name, time.Minute)
	for i := 1; i < len(queue); i++ {
		queue[i].contender = mustWait(t, queue[i].Driver, name, time.Minute)
	}
}

// On MySQL the fast path would lock the row, and a read would follow.
func testRepeatedRefusalTakesOneStatement(t *testing.T, s product) {
	holder := s.open(t)
	d, sent := s.recorded(t)
	held := mustAcquire(t, holder, "stock", time.Minute)
	eventually(t, "a refusal takes one statement", func() bool {
		check(t, renew(t, holder, held))
		for range 2 {
			sent.drain()
			if err := try(t, d, "stock"); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
			}
		}
		return sent.about("stock") == 1
	})
}

// Waiters that all react later than their grace period allows must not pass the name around for ever without acquiring it.
func testCrowdOfSlowWaitersIsServed(t *testing.T, s product) {
	reaction := 450 * time.Millisecond
	if s.dialect == sqllock.PostgreSQL {
		reaction = 150 * time.Millisecond
	}
	first := s.open(t)
	held := mustAcquire(t, first, "x", time.Minute)
	ctx := within(t, 2*soon)
	var waiters sync.WaitGroup
	for range 5 {
		d := s.open(t)
		c := mustWait(t, d, "x", time.Minute)
		waiters.Go(func() {
			err := error(driver.ErrHeld)
			for errors.Is(err, driver.ErrHeld) {
				select {
				case <-c.signals:
					time.Sleep(reaction)
				case <-ctx.Done():
				}
				select { // As the client does, it takes one request for all signals so far.
				case <-c.signals:
				default:
				}
				_, err = c.place.Try(ctx, 1)
			}
			if err == nil {
				err = d.Release(ctx, c.Hold, driver.End{})
			}
			if err != nil {
				t.Errorf("a slow waiter was not served: %v", err)
			}
		})
	}
	mustRelease(t, first, held)
	waiters.Wait()
}
