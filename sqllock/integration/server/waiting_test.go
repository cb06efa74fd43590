package server_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// statements returns how many statements the server has run.
func (s product) statements(t testing.TB) (n int) {
	if s.dialect == sqllock.PostgreSQL {
		return s.count(t, "SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()")
	}
	db := s.pool(t, "")
	defer db.Close()
	if err := db.QueryRow("SHOW GLOBAL STATUS LIKE 'Questions'").Scan(new(string), &n); err != nil {
		t.Fatal(err)
	}
	return n
}

// rate returns how many statements per second the server runs over some time.
func (s product) rate(t testing.TB, over time.Duration) float64 {
	t.Helper()
	from, begun := s.statements(t), time.Now()
	time.Sleep(over)
	return float64(s.statements(t)-from) / time.Since(begun).Seconds()
}

// What waiting costs the server: a few statements a second for a whole process, however many wait.
func testIdleWaitersCostFewStatements(t *testing.T, s product) {
	limit := 25.0 // ten polls, the heartbeats, and this test's own
	if s.dialect == sqllock.PostgreSQL {
		limit = 12
	}
	holder := s.open(t)
	d, sent := s.recorded(t)
	for i := range 100 {
		name := fmt.Sprint("name ", i)
		mustAcquire(t, holder, name, time.Hour)
		mustWait(t, d, name, time.Hour)
	}
	time.Sleep(2 * time.Second)
	rate := s.rate(t, 3*time.Second)
	if rate > limit { // PostgreSQL counts late: some of these may have been the hundred coming
		time.Sleep(8 * time.Second)
		rate = s.rate(t, 3*time.Second)
	}
	t.Logf("100 waiters of one process, %s: %.1f statements/s", d.Waiting(), rate)
	if rate > limit {
		t.Errorf("%.1f statements/s, at most %.0f are right", rate, limit)
	}
	eventually(t, "the driver polls without reading its own heartbeat", func() bool {
		sent.drain()
		time.Sleep(2 * time.Second)
		all := strings.Join(sent.drain(), "\n")
		return strings.Contains(all, ".version") && !strings.Contains(all, "SELECT id FROM")
	})
}

// Dead waiters block a free name for about as long as one dead holder would, and not for a grace period each.
func testDeadWaitersBlockForOneTTL(t *testing.T, s product) {
	const ttl, dead = 2 * time.Second, 10
	join := func(d driver.Driver) *contender {
		c, err := enterAs(within(t, soon), d, driver.Fair, "dead line", ttl, true)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.place.Try(within(t, soon), 1); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%sTry for what is held: %v", testkit.ViolationIf(err == nil), err)
		}
		return c
	}
	living := s.open(t)
	var took time.Duration
	for range 5 { // a busy machine may be slow now and then
		held, err := enterAs(within(t, soon), living, driver.Fair, "dead line", time.Hour, true)
		if err == nil {
			err = held.get(within(t, soon))
		}
		if err != nil {
			t.Fatal(err)
		}
		for range dead {
			d := s.open(t)
			join(d)
			d.Close()
		}
		next := join(living)
		mustRelease(t, living, held)
		free := time.Now()
		if err := next.get(within(t, 2*soon)); err != nil {
			t.Fatal(err)
		}
		took = time.Since(free)
		mustRelease(t, living, next)
		if took < 3*ttl {
			return
		}
	}
	t.Errorf("%d dead places kept the name free for %v, with a TTL of %v", dead, took, ttl)
}

// A release and a waiter's acquisition keep the waiters that have joined since their process last read the row.
func testHandoverKeepsNewWaiters(t *testing.T, s product) {
	join := func(d driver.Driver) *contender {
		c, err := enterAs(within(t, soon), d, driver.Fair, "x", time.Minute, true)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.place.Try(within(t, soon), 1); err != nil && !errors.Is(err, driver.ErrHeld) {
			t.Fatal(err)
		}
		return c
	}
	drivers := []driver.Driver{s.open(t), s.open(t), s.open(t)}
	var queue []*contender
	for i := range 6 {
		queue = append(queue, join(drivers[i%3]))
	}
	for i := range 12 {
		queue = append(queue, join(drivers[len(queue)%3]))
		mustRelease(t, drivers[i%3], queue[i])
		queue = append(queue, join(drivers[len(queue)%3]))
		if err := queue[i+1].get(within(t, soon)); err != nil {
			t.Fatal(err)
		}
		r, err := drivers[0].(driver.Inspector).Inspect(within(t, soon), "x")
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Holds) != 1 || r.Holds[0].ID != queue[i+1].ID || queue[i+1].Token <= queue[i].Token {
			t.Fatalf("VIOLATION: after handover %d the holds are %+v", i, r.Holds)
		}
		if want := len(queue) - i - 2; r.Waiters != want || r.Line[0].ID != queue[i+2].ID {
			t.Fatalf("after handover %d there are %d waiters, want %d", i, r.Waiters, want)
		}
	}
}
