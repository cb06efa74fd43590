package server_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestBusyRow has requests for a row that is nearly always locked, because each of its writes waits for the disk.
func TestBusyRow(t *testing.T) {
	on(t, func(t *testing.T, s product) {
		s.runAll(t, []serverTest{
			{"commits", testRequestsWaitForACommit},
			{"stays_locked", testBusyRowsThatStayLockedCostNoOtherLease},
		})
		if s.dialect == sqllock.PostgreSQL {
			s.runAll(t, []serverTest{{"serializable", testStricterIsolationSkipsLockedRows}})
			s.Server = sqltest.StartPgBouncer(t, s.Server)
			t.Run("PgBouncer", func(t *testing.T) { testRequestsWaitForACommit(t, s) })
		}
	})
}

// change begins a transaction that changes the rows of some names, as the write of another process does.
func (s product) change(db *sql.DB, names ...string) (*sql.Tx, error) {
	tx, err := db.Begin()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		_, err := tx.Exec(fmt.Sprintf("UPDATE %s SET rev = rev + 7, changed = %d WHERE k = %s",
			s.table, time.Now().UnixMicro(), s.blob(name)))
		if err != nil {
			tx.Rollback()
			return nil, err
		}
	}
	return tx, nil
}

// besideCommits returns a driver whose writes each arrive while a commit keeps the row "busy" locked, as long as the
// returned number of them is positive. The commits are a model of other processes, which honor a reservation.
func (s product) besideCommits(t *testing.T, settings string) (*sqllock.Driver, *atomic.Int32) {
	var unprepared string
	if s.dialect == sqllock.PostgreSQL {
		// The proxy must see the text of each statement, and a pooler may lose those that the model prepares.
		unprepared = "default_query_exec_mode=exec"
	}
	db, left := s.pool(t, unprepared), new(atomic.Int32)
	var commits sync.WaitGroup
	t.Cleanup(commits.Wait)
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w != testkit.Up || !strings.Contains(string(data), "UPDATE") || left.Add(-1) < 0 {
			return testkit.Pass
		}
		var text string
		if err := db.QueryRow("SELECT state FROM " + s.table).Scan(&text); err != nil {
			t.Errorf("the model cannot see a reservation: %v", err)
		}
		if strings.HasPrefix(text, `{"reservation":`) {
			return testkit.Pass
		}
		tx, err := s.change(db, "busy")
		if err != nil {
			t.Error(err)
			return testkit.Pass
		}
		commits.Go(func() {
			time.Sleep(40 * time.Millisecond)
			tx.Commit()
		})
		return testkit.Pass
	})
	server := *s.Server
	server.DSN = strings.Replace(s.DSN, s.Addr, proxy.Addr, 1)
	return s.on(t, product{&server, s.dialect, s.table}.pool(t, settings+unprepared), nil), left
}

func testRequestsWaitForACommit(t *testing.T, s product) {
	d, left := s.besideCommits(t, "")
	h, err := permit(t, d, 0, time.Minute)
	check(t, err)
	h.TTL = time.Hour

	left.Store(20)
	check(t, d.Renew(within(t, soon), []driver.Hold{h})[0])
	if left.Swap(0) < 0 {
		t.Error("the renewal has succeeded only after the commits have ended")
	}
	shown, err := d.Inspect(t.Context(), "busy")
	check(t, err)
	if remaining := shown.Holds[0].Remaining; remaining < 50*time.Minute {
		t.Errorf("VIOLATION: the hold was renewed for an hour and has %v left", remaining)
	}

	left.Store(60)
	check(t, d.Release(within(t, soon), h, driver.End{}))
	if left.Swap(0) < 0 {
		t.Error("the release has succeeded only after the commits have ended")
	}
}

// There a statement that has waited for a commit would fail, and the server would log that.
func testStricterIsolationSkipsLockedRows(t *testing.T, s product) {
	d, left := s.besideCommits(t, "default_transaction_isolation=serializable&")
	h, err := permit(t, d, 0, time.Minute)
	check(t, err)
	left.Store(20)
	check(t, d.Renew(within(t, soon), []driver.Hold{h})[0])
	left.Store(20)
	check(t, d.Release(within(t, soon), h, driver.End{}))
	// A commit may also end between a statement's snapshot and its lock, so some failures are possible.
	if n := strings.Count(s.Output(), "could not serialize"); n > 3 {
		t.Errorf("the server has logged %d serialization failures", n)
	}
}

// Another program locks many rows that have just been written, and keeps them locked. Their renewals wait for them.
func testBusyRowsThatStayLockedCostNoOtherLease(t *testing.T, s product) {
	const ttl, rows = 4 * time.Second, 40
	for _, conns := range []int{1, 20} {
		t.Run(fmt.Sprint("pool of ", conns), func(t *testing.T) {
			t.Parallel()
			s := s
			s.table += fmt.Sprint(conns)
			var settings string
			if s.dialect == sqllock.PostgreSQL { // The other subtest has sessions that wait on the same server.
				settings = "application_name=" + s.table
			}
			db, admin := s.pool(t, settings), s.DB()
			db.SetMaxOpenConns(conns)
			d := s.on(t, db, nil)
			locks := pawl.New(d).With(pawl.Options{TTL: ttl, Logger: slog.New(slog.DiscardHandler)})
			defer locks.Close()
			var names []string
			var holds []driver.Hold
			for i := range rows {
				names = append(names, fmt.Sprint("locked ", i))
				holds = append(holds, mustAcquire(t, d, names[i], time.Minute).Hold)
			}
			lease, err := locks.Mutex("other").Lock(within(t, soon))
			check(t, err)

			written, err := s.change(admin, names...)
			check(t, err)
			check(t, written.Commit())
			locked, err := s.change(admin, names...)
			check(t, err)
			defer locked.Rollback()
			for end := time.Now().Add(2 * ttl); time.Now().Before(end); {
				ctx, cancel := context.WithTimeout(t.Context(), ttl/2)
				d.Renew(ctx, holds)
				cancel()
			}
			if err := lease.Unlock(); err != nil {
				t.Errorf("the lease of another name: %v", err)
			}
			waiting := "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE '/* pawl%`" + s.table + "`%'"
			if s.dialect == sqllock.PostgreSQL {
				waiting = "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND application_name = '" + s.table + "'"
			}
			if n := s.count(t, waiting); n > conns {
				t.Errorf("%d sessions wait for the rows", n)
			}
		})
	}
}
