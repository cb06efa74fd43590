package sqllock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// In a queue that moves steadily, a waiter polls a few times until it is the second, and does not miss that moment.
func TestWaiterPollsByItsPosition(t *testing.T) {
	const waiters = 50
	for _, pace := range []time.Duration{3 * time.Millisecond, 7 * time.Millisecond, 50 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			p := queuePosition{seen: time.Now(), ahead: waiters}
			polls, ahead := 0, waiters
			for ahead > 1 {
				pause := p.pause(ahead)
				if pause > maxPollInterval {
					t.Fatalf("a pause of %v", pause)
				}
				time.Sleep(max(pause, minPollInterval))
				polls++
				ahead = waiters - int(time.Since(p.seen)/pace)
			}
			if most := int(waiters*pace/maxPollInterval) + 6; polls > most || ahead != 1 {
				t.Errorf("at a pace of %v: %d polls, want at most %d; %d are ahead", pace, polls, most, ahead)
			}
		})
	}
}

// The waiters ahead may all acquire at once.
func TestWaiterForASharedLockDoesNotPause(t *testing.T) {
	for _, kind := range []driver.Kind{driver.Read, driver.Permits, driver.Once} {
		var r record
		r.Kind = kind
		r.Queue = make([]state.Waiter, 20)
		position := r.positionOf(19, state.Moment{})
		if pause := position.pause(19); pause != 0 {
			t.Errorf("%v: a pause of %v", kind, pause)
		}
	}
}

// A waiter that is being queued may have seen its row before the listener was live.
func TestPollForAMissedChangeIncludesATryInFlight(t *testing.T) {
	d := New(unconnected(t), PostgreSQL, nil)
	defer d.Close()
	disable(&d.poller.worker) // No round starts.
	disable(&d.heartbeat.worker)
	request := waiting("x")
	s := d.newSubscriber(&request)
	d.subscribers.addWaiter(s)
	d.listener.status.Store(statusLive)
	d.poller.pollNow()
	d.waiterQueued(s, queuePosition{untilChange: time.Hour})
	if wait := d.subscribers.untilPoll([]*subscriber{s}); wait > 0 {
		t.Errorf("the first poll is in %v", wait)
	}
}
