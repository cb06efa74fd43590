package server_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// On MySQL an acquisition waits for another program's uncommitted row, and leaves its session behind. A few such rows hold
// back no other name. Many of them hold back acquisitions, but neither renewals nor releases.
func TestLockedRowsTakeFewSessions(t *testing.T) {
	t.Parallel()
	s := mariadb(t)
	locks := pawl.New(s.open(t)).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	defer locks.Close()
	admin := s.DB()
	lease, err := locks.With(pawl.Options{TTL: 12 * time.Second}).Mutex("held").Lock(within(t, soon))
	check(t, err)
	other, err := admin.Begin()
	check(t, err)
	defer other.Rollback()

	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	nothing := func(context.Context) error { return nil }
	// block has calls wait for some rows through several timeouts, and returns how many statements then wait on the server.
	block := func(prefix string, rows int) int {
		for i := range rows {
			name := fmt.Sprint(prefix, i)
			_, err := other.Exec("INSERT INTO pawl_lock VALUES (?, ?, 1, 0, 0, 0, 0, 0, '{}')", name, name)
			check(t, err)
			calls.Go(func() { locks.With(pawl.Options{TTL: time.Minute}).Mutex(name).Do(ctx, nothing) })
			time.Sleep(50 * time.Millisecond) // Each call gets a statement of its own.
		}
		time.Sleep(12 * time.Second)
		return s.count(t, "SELECT COUNT(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'")
	}

	const few = 8
	if n := block("few ", few); n > few {
		t.Errorf("%d statements wait for %d rows", n, few)
	}
	if err := locks.Mutex("free").Do(within(t, soon), nothing); err != nil {
		t.Errorf("a free name beside locked rows: %v", err)
	}
	block("many ", 40)
	if n := countSessions(t, admin, "pawl") - admin.Stats().OpenConnections; n > maxSessions {
		t.Errorf("%d sessions, want at most %d", n, maxSessions)
	}
	if err := lease.Unlock(); err != nil {
		t.Errorf("the lease beside locked rows: %v", err)
	}
}

// rewriter changes the text of queries, as a tracer or a proxy may.
type rewriter struct {
	fault.Conn
	rewrite func(string) string
}

func (r rewriter) QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error) {
	return r.Conn.QueryContext(ctx, r.rewrite(text), args...)
}

func TestProcessListShowsMarks(t *testing.T) {
	t.Parallel()
	s := mariadb(t)
	db := s.DB()
	for i, c := range []struct {
		name    string
		rewrite func(string) string
		listed  bool
	}{
		{"plain", func(text string) string { return text }, true},
		{"after a long comment", func(text string) string { return "/*" + strings.Repeat("trace ", 50) + "*/ " + text }, true},
		{"refused", func(text string) string { return strings.Replace(text, "SHOW", "REFUSE", 1) }, false},
	} {
		conn := rewriter{db, c.rewrite}
		prefix := fmt.Sprintf("/* pawl %d ", i)
		mark := prefix + "1 */ "
		ctx, cancel := context.WithCancel(t.Context())
		var sleeper sync.WaitGroup
		sleeper.Go(func() { db.ExecContext(ctx, c.rewrite(mark+"SELECT SLEEP(60)")) })
		eventually(t, "the statement runs", func() bool {
			return s.count(t, "SELECT COUNT(*) FROM information_schema.processlist WHERE id <> CONNECTION_ID() "+
				"AND LOCATE('"+mark+"', info) > 0") == 1
		})
		marks, err := sessions.ProcessList(conn)(within(t, soon), prefix)
		if err != nil || slices.Contains(marks, mark) != c.listed {
			t.Errorf("%s: got %q, %v", c.name, marks, err)
		}
		cancel()
		sleeper.Wait()
	}
}
