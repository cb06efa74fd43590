package sqllock

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/periodic"
)

// The polls are counted in fake time, on a model of the server. The bounds hold for any jitter.
func TestOnlyTheFirstWaiterOfAYoungHoldPollsOften(t *testing.T) {
	const work = 10 * time.Millisecond
	for _, c := range []struct {
		name        string
		kind        Dialect
		rows        heldRows
		from, to    time.Duration // after the waiters were queued
		least, most int
	}{
		{"first", MySQL, heldRows{names: 1}, 0, work, 8, 9},
		{"second", MySQL, heldRows{names: 1, ahead: 1}, 0, work, 2, 3},
		{"old hold", MySQL, heldRows{names: 1, age: time.Second}, 0, work, 2, 3},
		{"clock set back", MySQL, heldRows{names: 1, age: -time.Second}, 0, work, 2, 3},
		{"many names", MySQL, heldRows{names: 20}, 0, work, 2, 3},
		{"PostgreSQL", PostgreSQL, heldRows{names: 1}, 0, work, 2, 3},
		{"idle", MySQL, heldRows{names: 1}, time.Second, 11 * time.Second, 100, 103},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				polls := 0
				for _, at := range c.rows.pollsWithin(c.kind, c.to) {
					if at >= c.from {
						polls++
					}
				}
				if polls < c.least || polls > c.most {
					t.Errorf("%d polls, want %d to %d", polls, c.least, c.most)
				}
			})
		})
	}
}

// heldRows is a dialect that only reads, with a round trip of a millisecond. Each of its names has a hold, and a waiter of
// the driver.
type heldRows struct {
	dialect
	names int
	ahead int           // waiters of another process
	age   time.Duration // of the holds at the start

	start time.Time
	polls []time.Duration // after the start
}

// pollsWithin lets a driver wait for some time, and returns when it has polled.
func (h *heldRows) pollsWithin(kind Dialect, length time.Duration) []time.Duration {
	db := sql.OpenDB(unusedConn{})
	defer db.Close()
	d := New(db, kind, nil)
	d.server.Store(&server{dialect: h})
	d.product.notifies = false
	disable(&d.heartbeat.worker) // Heartbeats are neither written nor read.
	h.start = time.Now()
	d.poller.heartbeatsAt = h.start.Add(length)
	for i := range h.names {
		request := waiting(fmt.Sprint(i))
		request.ID = request.Name
		s := d.newSubscriber(&request)
		d.subscribers.addWaiter(s)
		d.waiterQueued(s, queuePosition{seen: h.start, ahead: h.ahead, untilChange: time.Hour})
		synctest.Wait()
	}
	time.Sleep(length)
	d.Close()
	return h.polls
}

func (h *heldRows) read(_ context.Context, c *conn, _ string, _ ...any) (*snapshot, error) {
	h.polls = append(h.polls, time.Since(h.start))
	snap := newSnapshot()
	snap.Now = time.Now().UnixMicro()
	snap.Wall = snap.Now
	for i := range h.names {
		r := snap.record(fmt.Sprint(i))
		r.Kind = driver.Exclusive
		r.Holds = []state.Hold{{Kind: r.Kind, ID: "holder", Permits: 1, Since: h.start.Add(-h.age).UnixMicro(),
			Until: h.start.Add(time.Hour).UnixMicro()}}
		for range h.ahead {
			r.Queue = append(r.Queue, state.Waiter{ID: "ahead", Process: "other", Kind: r.Kind, Permits: 1})
		}
		r.Queue = append(r.Queue, state.Waiter{ID: r.Name, Process: c.driver.process, Kind: r.Kind, Permits: 1})
	}
	time.Sleep(time.Millisecond)
	return snap, nil
}

// unusedConn is a connection that runs no statement, and its own connector.
type unusedConn struct{ sqldriver.Conn }

func (c unusedConn) Connect(context.Context) (sqldriver.Conn, error) { return c, nil }
func (unusedConn) Driver() sqldriver.Driver                          { return nil }
func (unusedConn) Close() error                                      { return nil }

// disable keeps a worker from starting.
func disable(w *periodic.Worker) {
	w.Life = driverkit.NewLifetime(context.Background())
	w.Life.End()
}
