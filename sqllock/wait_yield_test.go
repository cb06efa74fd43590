package sqllock

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/listeners"
)

// unusedConns is a connector whose connections only occupy their pool.
type unusedConns struct {
	noServer
	sqldriver.Conn
}

func (c unusedConns) Connect(context.Context) (sqldriver.Conn, error) { return c, nil }
func (unusedConns) Close() error                                      { return nil }

// onPoolOfThree returns a driver on a pool of which the application keeps some connections.
func onPoolOfThree(t *testing.T, inUse int) (d *Driver, kept []*sql.Conn) {
	db := sql.OpenDB(unusedConns{})
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(3)
	for range inUse {
		c, err := db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		kept = append(kept, c)
	}

	d = New(db, PostgreSQL, nil)
	t.Cleanup(func() { d.Close() })
	return d, kept
}

func TestListenersYieldInTimeOnAFullPool(t *testing.T) {
	for name, c := range map[string]struct{ ttl, deadline, want time.Duration }{
		"a long TTL":       {time.Minute, time.Minute, time.Second},
		"a short TTL":      {3 * time.Second, time.Minute, 300 * time.Millisecond},
		"a short deadline": {time.Minute, 500 * time.Millisecond, 250 * time.Millisecond},
		"a shorter one":    {time.Minute, 120 * time.Millisecond, 100 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, _ := onPoolOfThree(t, 3)
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			remove, _ := listeners.Add(d.poolIdentity(), 3, cancel)
			defer remove()

			began := time.Now()
			d.send(ctx, c.ttl, d.newRequest("name", nil))
			if took := time.Since(began); took != c.want {
				t.Errorf("%s: the listener has yielded after %v, want %v", name, took, c.want)
			}
		})
	}
}

// The pool has room, so its callers wait for the server.
func TestHolderIsStarvedOnlyWhileTheDriverGetsNoConnection(t *testing.T) {
	const roundTrip = 10 * time.Millisecond
	for ttl, after := range map[time.Duration]time.Duration{time.Minute: time.Second, 3 * time.Second: 300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			d, _ := onPoolOfThree(t, 0)
			d.clock.ObserveRoundTrip(roundTrip)
			d.server.Store(new(server))
			c, err := d.connect(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer c.close()
			meter := stallMeter{driver: d}
			renewal := request{ctx: t.Context(), timeout: ttl, ofHolder: true}
			acquisition := request{ctx: t.Context(), timeout: ttl}

			time.Sleep(after + 8*roundTrip - time.Nanosecond)
			if renewal.isStarved(meter.measure(time.Hour)) {
				t.Errorf("%v: starved too early", ttl)
			}
			time.Sleep(time.Nanosecond)
			if !renewal.isStarved(meter.measure(time.Hour)) {
				t.Errorf("%v: not starved in time", ttl)
			}
			if acquisition.isStarved(meter.measure(time.Hour)) {
				t.Errorf("%v: an acquisition is starved too", ttl)
			}
			if renewal.isStarved(meter.measure(0)) {
				t.Errorf("%v: the time before the call has counted", ttl)
			}
		})
	}
}

func TestBusyPoolHasNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const transaction = 100 * time.Millisecond
		d, kept := onPoolOfThree(t, 3)
		meter, began := stallMeter{driver: d}, time.Now()

		last := kept[0]
		for range 20 {
			ending := last
			time.AfterFunc(transaction, func() { ending.Close() })
			next, err := d.db.Conn(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			last = next

			waited := time.Since(began)
			if stalled := meter.measure(waited); stalled.ofPool > transaction || stalled.ofDriver != waited {
				t.Fatalf("after %v, the stall is %v for the pool and %v for the driver", waited, stalled.ofPool, stalled.ofDriver)
			}
		}
	})
}

func TestListenerBacksOffUntilThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, kept := onPoolOfThree(t, 2)
		wantPause := func(seconds int) {
			t.Helper()
			began := time.Now()
			d.listener.pauseAfter(t.Context(), errYielded)
			if took, want := time.Since(began), time.Duration(seconds)*time.Second; took != want {
				t.Errorf("the pause took %v, want %v", took, want)
			}
		}

		for _, seconds := range []int{1, 2, 4, 8, 16, 32, 60, 60} {
			wantPause(seconds)
		}
		time.AfterFunc(2500*time.Millisecond, func() { kept[0].Close() })
		wantPause(3)
	})
}
