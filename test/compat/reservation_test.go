package compat

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestReservedRow lets the processes of each release use a SQL row with a reservation, which they do not know. They may drop
// it. The test writes the reservations itself, as docs/internals/formats.md describes them, so that each step meets one.
func TestReservedRow(t *testing.T) {
	t.Parallel()
	now := workingTree(t)
	now.peer(t)
	for _, r := range bases() { // Build first: beside the compiler, a server may not start in time.
		r.tree(t).peer(t)
	}
	for name, start := range map[string]func(testing.TB, ...string) *sqltest.Server{
		"postgres": sqltest.StartPostgres, "mariadb": sqltest.StartMariaDB,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			l, db := sqlLayouts(s)[0], s.DB()
			for _, r := range bases() {
				for name, run := range map[string]func(reservedRow){
					"acquire": reservedRow.acquire, "renew": reservedRow.renew, "release": reservedRow.release,
					"list": reservedRow.list, "hand-over": reservedRow.handOver, "result": reservedRow.result,
				} {
					t.Run(r.commit+"/"+name, func(t *testing.T) {
						old := r.tree(t)
						p := pair{T: t, layout: l, old: old, first: l.connect(t, old, longTTL),
							second: l.connect(t, now, longTTL), name: newName()}
						run(reservedRow{p, db})
					})
				}
			}
		})
	}
}

// reservedRow is a pair whose first process is the old one.
type reservedRow struct {
	pair
	db *sql.DB
}

const reservationStart = `{"reservation":`

func (r reservedRow) column(name string, value any) {
	r.Helper()
	must(r.T, r.db.QueryRow(fmt.Sprintf("SELECT %s FROM pawl_lock WHERE k = '%s'", name, r.name)).Scan(value))
}

// reserve gives the row a reservation, unless it has kept one.
func (r reservedRow) reserve() {
	r.Helper()
	_, err := r.db.Exec(fmt.Sprintf(`UPDATE pawl_lock SET rev = rev + 7,
		state = CONCAT('%[1]s%[2]d', CASE WHEN state = '{}' THEN '' ELSE ',' END, SUBSTRING(state, 2))
		WHERE k = '%[3]s' AND state NOT LIKE '%[1]s%%'`, reservationStart, time.Now().Add(time.Second).UnixMicro(), r.name))
	must(r.T, err)
	r.column("rev", new(int64)) // The row exists.
}

// The old process acquires a row that the new one has left free, and then one that it has left free itself.
func (r reservedRow) acquire() {
	before := r.second.lock("mutex", r.name)
	r.second.unlock(before)
	for range 2 {
		r.reserve()
		held := r.first.lock("mutex", r.name)
		r.ordered(before, held)
		r.second.refused("mutex", r.name)
		r.first.unlock(held)
		before = held
	}
	r.second.lock("mutex", r.name)
	r.reserve()
	r.first.refused("mutex", r.name)
}

func (r reservedRow) renew() {
	holder := r.layout.connect(r.T, r.old, 6*time.Second)
	held := holder.lock("mutex", r.name)
	r.reserve()
	var before, after int64
	r.column("until", &before)
	testkit.Eventually(r, "the hold is renewed", func() bool {
		r.column("until", &after)
		return after > before
	})
	r.second.refused("mutex", r.name)
	holder.unlock(held)
}

// The old process releases the only hold of a row, and then one of two.
func (r reservedRow) release() {
	held := r.first.lock("mutex", r.name)
	r.reserve()
	r.first.unlock(held)
	next := r.second.lock("mutex", r.name)
	r.ordered(held, next)
	r.second.unlock(next)

	held = r.first.lock("permit", r.name)
	r.second.lock("permit", r.name)
	r.reserve()
	r.first.unlock(held)
	r.second.do(request{Op: "lock", Kind: "semaphore", Name: r.name, Permits: 2, Wait: timeout})
	r.first.refused("permit", r.name)
}

func (r reservedRow) list() {
	check := func(holders int) {
		r.Helper()
		r.reserve()
		for _, op := range []string{"list", "inspect"} {
			if info := r.first.do(request{Op: op, Name: r.name}).Info; len(info.Holders) != holders || info.Waiters != 0 {
				r.Errorf("%s shows %+v, want %d holders", op, info, holders)
			}
		}
	}
	held := r.second.lock("mutex", r.name)
	check(1)
	r.second.unlock(held)
	check(0)
}

// From b907bf7 on, a handover replaces the beginning of the row's text, and a fourth waiter may be appended to it.
func (r reservedRow) handOver() {
	held := r.first.lock("fair", r.name)
	var waiters []*peer
	for n, tr := range []*tree{r.old, r.second.tree, r.old, r.old} {
		waiter := r.layout.connect(r.T, tr, longTTL)
		r.reserve()
		waiter.start(request{Op: "lock", Kind: "fair", Name: r.name, Wait: timeout})
		testkit.Eventually(r, "the waiter is in the queue", func() bool {
			return r.second.do(request{Op: "inspect", Name: r.name}).Info.Waiters == n+1
		})
		waiters = append(waiters, waiter)
	}
	holder := r.first
	for n, waiter := range waiters {
		r.reserve()
		holder.unlock(held)
		next := waiter.result()
		r.ordered(held, next)
		if info := r.second.do(request{Op: "inspect", Name: r.name}).Info; len(info.Holders) != 1 || info.Waiters != 3-n {
			r.Fatalf("%safter %d handovers the lock is %+v", testkit.ViolationIf(len(info.Holders) > 1), n+1, info)
		}
		holder, held = waiter, next
	}
}

// Statements know a stored result by the beginning of its text.
func (r reservedRow) result() {
	running := filepath.Join(r.TempDir(), "running") // The function returns when this file is removed.
	r.first.start(request{Op: "once", Kind: running, Name: r.name, Value: "old"})
	testkit.Eventually(r, "the function runs", func() bool {
		_, err := os.Stat(running)
		return err == nil
	})
	r.reserve()
	must(r.T, os.Remove(running))
	r.first.result()
	var text string
	r.column("state", &text)
	if strings.HasPrefix(text, reservationStart) {
		r.Errorf("the result has kept the reservation: %s", text)
	}
	if got := r.second.do(request{Op: "once", Name: r.name, Value: "new"}); got.Ran || got.Value != "old" {
		r.Errorf("VIOLATION: the second call of Once returns %+v", got)
	}
}
