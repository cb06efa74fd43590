package server_test

import (
	"bytes"
	"flag"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// Rows of names that nobody uses any more are deleted by whoever works next, tokens rise all the same, and what is in
// use stays.
func testCleanupDeletesOnlyUnusedRows(t *testing.T, s product) {
	const dead = 700
	d := s.open(t)
	held := mustAcquire(t, d, "held", time.Hour)
	waiter := mustWait(t, d, "held", time.Hour)
	high, err := enter(within(t, soon), d, "name 7", time.Minute, false)
	if err != nil {
		t.Fatal(err)
	}
	g, err := high.place.Try(within(t, soon), 1_000_000_000) // beyond the clock by a quarter of an hour
	if err != nil {
		t.Fatal(err)
	}
	last := g.Token + int64(g.Span) - 1
	if err := d.Release(within(t, soon), high.Hold, driver.End{Last: last}); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for i := range dead {
		wg.Go(func() {
			c, err := acquire(within(t, 3*soon), d, fmt.Sprint("name ", i), time.Minute)
			if err == nil {
				err = d.Release(within(t, 3*soon), c.Hold, driver.End{})
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	before := s.count(t, "SELECT COUNT(*) FROM "+s.table)
	s.exec(t, "UPDATE "+s.table+" SET changed = changed - 3600000000")
	d2 := s.open(t)
	eventually(t, "the dead rows are gone", func() bool {
		mustRelease(t, d2, mustAcquire(t, d2, "now", time.Minute))
		// held, now, and the one whose tokens are ahead of the clock
		return s.count(t, "SELECT COUNT(*) FROM "+s.table) <= 3
	})
	if c := mustAcquire(t, d2, "another", time.Minute); c.Token > last {
		t.Errorf("token %d: another name follows the one that is ahead of the clock", c.Token)
	}
	if before < dead {
		t.Errorf("there were only %d rows", before)
	}
	if err := renew(t, d, held); err != nil {
		t.Errorf("Renew of what was held all the time: %v", err)
	}
	mustRelease(t, d, held)
	if err := waiter.get(within(t, soon)); err != nil {
		t.Errorf("who waited all the time: %v", err)
	}
	if c := mustAcquire(t, d2, "name 7", time.Minute); c.Token <= last {
		t.Errorf("VIOLATION: token %d follows %d", c.Token, last)
	}
}

func record(t testing.TB, d driver.Driver, name string, value []byte) (*contender, error) {
	t.Helper()
	c, err := enterAs(within(t, soon), d, driver.Once, name, time.Minute, false)
	if err == nil {
		err = c.get(within(t, soon))
	}
	if err != nil {
		t.Fatal(err)
	}
	return c, d.Release(within(t, soon), c.Hold, driver.End{Keep: time.Hour, Value: value})
}

var storedRows = flag.Int("rows", 30_000, "how many recorded results TestServer/*/ListAndCleanupSkipResults stores")

// Neither List nor cleanup transfers recorded results, and cleanup does not scan the whole table.
func testListAndCleanupSkipResults(t *testing.T, s product) {
	d := s.open(t)
	for name, size := range map[string]int{"result": 10, "a large result": 200_000, "a dead result": 200_000} {
		if _, err := record(t, d, name, bytes.Repeat([]byte("x"), size)); err != nil {
			t.Fatal(err)
		}
	}
	mustAcquire(t, d, "z held", time.Hour)
	d.Close()
	digits := "(SELECT 0 AS n UNION ALL SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4 " +
		"UNION ALL SELECT 5 UNION ALL SELECT 6 UNION ALL SELECT 7 UNION ALL SELECT 8 UNION ALL SELECT 9)"
	name := "CONCAT('r', d.n, e.n, f.n, g.n, '/', %d)"
	if s.dialect == sqllock.PostgreSQL {
		name = "convert_to(" + name + ", 'UTF8')"
	}
	for i := range *storedRows / 10_000 {
		s.exec(t, fmt.Sprintf("INSERT INTO %[1]s SELECT %[2]s, %[2]s, rev, kind, lim, last, until, changed, state "+
			"FROM %[1]s, %[3]s d, %[3]s e, %[3]s f, %[3]s g WHERE k = %[4]s", s.table, fmt.Sprintf(name, i), digits,
			s.blob("result")))
	}
	s.exec(t, "UPDATE "+s.table+" SET until = 1, changed = 1 WHERE k = "+s.blob("a dead result"))

	var received atomic.Int64
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Down {
			received.Add(int64(len(data)))
		}
		return testkit.Pass
	})
	server := *s.Server
	server.URL = strings.Replace(s.URL, s.Addr, proxy.Addr, 1)
	d = product{&server, s.dialect, s.table}.open(t)
	before := s.rowsRead(t)
	eventually(t, "the expired result is deleted", func() bool {
		time.Sleep(200 * time.Millisecond)
		mustRelease(t, d, mustAcquire(t, d, "cycle", time.Minute))
		return s.count(t, "SELECT COUNT(*) FROM "+s.table+" WHERE k = "+s.blob("a dead result")) == 0
	})
	read := s.rowsRead(t) - before
	var listed []string
	for r, err := range d.List(within(t, 3*soon), "") {
		if err != nil {
			t.Fatal(err)
		}
		listed = append(listed, r.Name)
	}
	t.Logf("beside %d results: cleanup read %d rows, and the client received %d bytes", *storedRows, read,
		received.Load())
	if len(listed) != 1 || listed[0] != "z held" {
		t.Errorf("List returns %q", listed)
	}
	if read > 25_000 || received.Load() > 190_000 {
		t.Errorf("%d rows were read, and %d bytes received", read, received.Load())
	}
}

// rowsRead returns how many rows the server has read by scanning. PostgreSQL reports them with a delay.
func (s product) rowsRead(t testing.TB) (total int) {
	if s.dialect == sqllock.PostgreSQL {
		return s.count(t, "SELECT seq_tup_read FROM pg_stat_user_tables WHERE relname = '"+s.table+"'")
	}
	db := s.pool(t, "")
	defer db.Close()
	for _, counter := range []string{"Handler_read_next", "Handler_read_rnd_next"} {
		var n int
		if err := db.QueryRow("SHOW GLOBAL STATUS LIKE '"+counter+"'").Scan(new(string), &n); err != nil {
			t.Fatal(err)
		}
		total += n
	}
	return total
}
