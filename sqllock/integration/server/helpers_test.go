package server_test

import (
	"database/sql"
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

// pool is a caller's own pool. Its settings are words of the DSN's query.
func (s product) pool(t testing.TB, settings string) *sql.DB {
	t.Helper()
	dsn := s.DSN
	if settings != "" {
		sign := "?"
		if strings.Contains(dsn, "?") {
			sign = "&"
		}
		dsn += sign + settings
	}
	db, err := sql.Open(s.Driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// exchange has two drivers pass names back and forth, with waiting, renewing, expiring and many at once.
func exchange(t testing.TB, d1, d2 *sqllock.Driver) {
	t.Helper()
	a := mustAcquire(t, d1, "x", time.Minute)
	b := mustWait(t, d2, "x", time.Minute)
	if err := renew(t, d1, a); err != nil {
		t.Errorf("Renew: %v", err)
	}
	mustRelease(t, d1, a)
	if err := b.get(within(t, soon)); err != nil {
		t.Fatalf("the next in line: %v", err)
	}
	if b.Token <= a.Token {
		t.Errorf("VIOLATION: token %d follows %d", b.Token, a.Token)
	}
	if err := try(t, d1, "x"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sTry for what another holds: %v", testkit.ViolationIf(err == nil), err)
	}
	mustRelease(t, d2, b)
	var dead *contender
	eventually(t, "taken within a short TTL", func() (ok bool) {
		var err error
		dead, err = acquire(within(t, soon), d1, "dead", 300*time.Millisecond)
		return err == nil
	})
	c := mustAcquire(t, d2, "dead", time.Minute)
	if c.Token <= dead.Token {
		t.Errorf("VIOLATION: token %d follows %d", c.Token, dead.Token)
	}
	mustRelease(t, d2, c)
	var wg sync.WaitGroup
	for i := range 40 {
		d := []*sqllock.Driver{d1, d2}[i%2]
		wg.Go(func() {
			c, err := acquire(within(t, soon), d, fmt.Sprint("many ", i/4), time.Minute)
			if err == nil {
				err = d.Release(within(t, soon), c.Hold, driver.End{})
			}
			if err != nil {
				t.Errorf("one of many: %v", err)
			}
		})
	}
	wg.Wait()
}

func mustSay(t testing.TB, what string, err error, words ...string) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: no error", what)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%s: the error %q does not say %q", what, err, w)
		}
	}
}

// count is one number that the server answers.
func (s product) count(t testing.TB, query string) (n int) {
	t.Helper()
	db := s.pool(t, "")
	defer db.Close()
	if err := db.QueryRow(query).Scan(&n); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return n
}

// fill takes n connections from a pool, runs statements on each, and calls f before it returns them.
func fill(t testing.TB, db *sql.DB, n int, f func(), statements ...string) {
	t.Helper()
	for range n {
		c, err := db.Conn(within(t, soon))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, statement := range statements {
			if _, err := c.ExecContext(within(t, soon), statement); err != nil {
				t.Fatal(err)
			}
		}
	}
	f()
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
