package server_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// lockRows runs a statement in a transaction that stays open until the test ends.
func (s product) lockRows(t *testing.T, statement string) {
	t.Helper()
	tx, err := s.DB().Begin()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	if _, err := tx.Exec(statement); err != nil {
		t.Fatal(err)
	}
}

// insertUncommitted inserts the row of a name in a transaction that stays open until the test ends.
func (s product) insertUncommitted(t *testing.T, name string) {
	t.Helper()
	s.lockRows(t, fmt.Sprintf("INSERT INTO %s (k, name, rev, kind, lim, last, until, changed, state) "+
		"VALUES (%s, %[2]s, 1, 0, 0, 0, 0, 0, '{}')", s.table, s.blob(name)))
}

// A row that another transaction keeps locked delays no other name, and no caller beyond its deadline.
func testLockedRowDelaysNoOtherName(t *testing.T, s product) {
	d, other := s.open(t), s.open(t)
	slow, quick := mustAcquire(t, d, "slow", time.Minute), mustAcquire(t, d, "quick", time.Minute)
	tx, err := s.DB().Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec("UPDATE " + s.table + " SET last = last + 1 WHERE k = " + s.blob("slow")); err != nil {
		t.Fatal(err)
	}
	// Both in one call: the one that is locked does not hold up the other.
	errs := make(chan []error)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		errs <- d.Renew(ctx, []driver.Hold{slow.Hold, quick.Hold})
	}()
	for range 20 {
		begun := time.Now()
		if err := renew(t, d, quick); err != nil {
			t.Errorf("Renew beside a locked row: %v", err)
		}
		if took := time.Since(begun); took > 1500*time.Millisecond {
			t.Errorf("Renew beside a locked row took %v", took)
		}
	}
	mustRelease(t, d, mustAcquire(t, d, "new", time.Minute))
	got := <-errs
	if got[1] != nil {
		t.Errorf("Renew of the other name in one call: %v", got[1])
	}
	if err := got[0]; err == nil || errors.Is(err, driver.ErrNotHeld) || !strings.Contains(err.Error(), "locked") {
		t.Errorf("Renew of a locked row: %v", err)
	}
	if s.dialect == sqllock.MySQL && sqltest.UsesMySQL() {
		// MySQL's INSERT cannot be kept from waiting for the row. Even many such calls must not delay a renewal.
		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 20 {
			c, err := enter(ctx, other, "slow", time.Minute, false)
			if err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				if _, err := c.place.Try(ctx, 1); err == nil {
					t.Error("VIOLATION: a held name whose row is locked was granted")
				}
			})
		}
		if err := renew(t, other, quick); err != nil {
			t.Errorf("Renew beside calls that wait for a locked row: %v", err)
		}
		cancel()
		wg.Wait()
	} else if err := try(t, other, "slow"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sTry for a held name whose row is locked: %v", testkit.ViolationIf(err == nil), err)
	}
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	if err := renew(t, d, slow); err != nil {
		t.Errorf("Renew after the row was unlocked: %v", err)
	}
}

// The client learns of a renewal only when Renew returns, so Renew must not keep retrying a locked row.
func testRenewReturnsBesideLockedRow(t *testing.T, s product) {
	d := s.open(t)
	locked, other := mustAcquire(t, d, "locked", time.Hour), mustAcquire(t, d, "other", time.Hour)
	s.lockRows(t, "UPDATE "+s.table+" SET last = last + 1 WHERE k = "+s.blob("locked"))
	ctx := within(t, soon)
	errs := d.Renew(ctx, []driver.Hold{locked.Hold, other.Hold})
	if ctx.Err() != nil || errs[1] != nil {
		t.Errorf("the other renewal: %v; the context: %v", errs[1], ctx.Err())
	}
	if mustSay(t, "the locked row", errs[0], "locked"); errors.Is(errs[0], driver.ErrNotHeld) {
		t.Errorf("the locked row is reported as lost: %v", errs[0])
	}
}

// Acquisitions of locked rows outnumber the pool's connections. An INSERT waits for such rows on MySQL, and for
// uncommitted ones on PostgreSQL.
func testRenewBesideBlockedAcquisitions(t *testing.T, s product) {
	for _, c := range []struct {
		name  string
		conns int
		exist bool // the locked rows are committed
	}{{"existing", 1, true}, {"uncommitted", 3, false}} {
		t.Run(c.name, func(t *testing.T) {
			s.table += "_" + c.name
			setup := s.open(t)
			db, err := sql.Open(s.Driver, s.DSN)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			db.SetMaxOpenConns(c.conns)
			d := sqllock.New(db, s.dialect, &sqllock.Options{Table: s.table})
			defer d.Close()
			held := mustAcquire(t, d, "held", time.Minute)
			var names []string
			for i := range 6 {
				name := fmt.Sprint("locked", i)
				names = append(names, name)
				if c.exist {
					mustRelease(t, setup, mustAcquire(t, setup, name, time.Minute))
					s.lockRows(t, "UPDATE "+s.table+" SET last = last + 1 WHERE k = "+s.blob(name))
				} else {
					s.insertUncommitted(t, name)
				}
			}
			var wg sync.WaitGroup
			defer wg.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var ended atomic.Int32
			for _, name := range names {
				contender, err := enter(ctx, d, name, time.Minute, false)
				if err != nil {
					t.Fatal(err)
				}
				wg.Go(func() {
					if _, err := contender.place.Try(ctx, 1); err == nil {
						t.Errorf("VIOLATION: %q was granted while its row is locked", name)
					}
					ended.Add(1)
				})
			}
			busy := 1
			if !c.exist && (s.dialect == sqllock.PostgreSQL || sqltest.UsesMySQL()) {
				busy = c.conns - 1
			}
			eventually(t, "the acquisitions have begun", func() bool { return db.Stats().InUse >= busy })
			// A statement that waits fails its acquisition when it times out. No renewal may have waited for that.
			for range 10 {
				if err := renew(t, d, held); err != nil {
					t.Fatal(err)
				}
			}
			mustRelease(t, d, held)
			if n := ended.Load(); n > 0 {
				t.Errorf("the renewals have waited until %d acquisitions timed out", n)
			}
		})
	}
}
