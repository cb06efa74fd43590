package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// testLocksWorkThroughAPooler is everything behind a pooler in transaction mode, which gives each statement another session of the
// server, and a client that goes around it. The clients do not know of the pooler: they keep statements prepared in
// their sessions, as pgx does unless it is told otherwise.
func testLocksWorkThroughAPooler(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	direct := s.open(t)
	pooler := sqltest.StartPgBouncer(t, s.Server, "default_pool_size = 3")
	behind := product{pooler, s.dialect, s.table}
	d1, d2 := behind.open(t), behind.open(t)
	exchange(t, d1, d2)
	exchange(t, d1, direct)
	exchange(t, direct, d2)

	holder := mustAcquire(t, direct, "waited for", time.Minute)
	c := mustWait(t, d1, "waited for", time.Minute)
	eventually(t, "it polls, and says why", func() bool { return knowsPooler(d1) })
	mustRelease(t, direct, holder)
	if err := c.get(within(t, soon)); err != nil {
		t.Errorf("who polls: %v", err)
	}
	mustRelease(t, d1, c)
}

func knowsPooler(d *sqllock.Driver) bool {
	got := d.Waiting()
	return strings.HasPrefix(got, "polling: ") && strings.Contains(got, "pooler")
}

// Behind a pooler with a single session, the driver polls each time that it has waiters.
func testPoolerIsRecognizedEachTime(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	mustAcquire(t, s.open(t), "waited for", time.Minute)
	d := product{sqltest.StartPgBouncer(t, s.Server, "default_pool_size = 1"), s.dialect, s.table}.open(t)
	for range 2 {
		c := mustWait(t, d, "waited for", time.Minute)
		eventually(t, "it polls, and says why", func() bool { return knowsPooler(d) })
		if err := c.place.Leave(within(t, soon)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "nobody waits", func() bool { return strings.Contains(d.Waiting(), "nobody waits") })
	}
}
