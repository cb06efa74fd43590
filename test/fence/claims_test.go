package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func newLocks(t *testing.T) *pawl.Client {
	locks := pawl.New(memlock.New())
	t.Cleanup(func() { locks.Close() })
	return locks
}

// doClaims checks that the single statement of Do accepts and rejects the same claims as Claim does.
func (d *database) doClaims(t *testing.T) {
	locks := newLocks(t)
	for i, c := range []struct {
		offset           int64 // of the earlier claim's token from that of Do
		sameHold, shared bool
		stale            bool
	}{
		{offset: -1}, {offset: -1, shared: true}, {sameHold: true}, {shared: true},
		{stale: true}, {offset: 1, stale: true}, {offset: 1, sameHold: true, stale: true},
		{offset: 1, shared: true, stale: true},
	} {
		name := fmt.Sprintf(`%s %d '\?$1 ü`, t.Name(), i)
		for range 2 { // so that the previous token is positive
			locks.Mutex(name).Do(t.Context(), func(context.Context) error { return nil })
		}
		l, err := locks.Mutex(name).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Unlock()
		claim := func(l fence.Lease, shared bool) error {
			return d.claimed(t.Context(), sql.LevelDefault, name, l, shared, func(*sql.Tx) error { return nil })
		}
		id := "other"
		if c.sameHold {
			id = l.ID()
		}
		earlier := hold(id, l.Token()+c.offset)
		if err := claim(earlier, c.shared); err != nil {
			t.Fatal(err)
		}
		ran := false
		err = fence.Do(l.Context(t.Context()), d.DB, locks.Mutex(name), func(context.Context, *sql.Tx) error {
			ran = true
			return nil
		})
		stale, rejected := errors.AsType[*fence.StaleError](err)
		switch {
		case c.stale && ran:
			t.Errorf("VIOLATION: %+v: the function ran", c)
		case c.stale && (!rejected || stale.Seen != earlier.Token()), !c.stale && err != nil:
			t.Errorf("%+v: got %v", c, err)
		case !c.stale && !errors.Is(claim(hold("other", l.Token()), false), fence.ErrStale):
			t.Errorf("VIOLATION: %+v: Do has not raised the high-water mark", c)
		case !c.stale && claim(l, false) != nil:
			t.Errorf("%+v: Do has not stored its hold", c)
		}
	}
}

// doWithSettings runs doClaims with the settings that change how MySQL counts rows, reports errors and reads literals.
func (d *database) doWithSettings(t *testing.T) {
	all := []string{
		"clientFoundRows=true", "clientFoundRows=true&sql_mode=''", "sql_mode='ANSI,NO_BACKSLASH_ESCAPES'&sql_safe_updates=1",
		"clientFoundRows=true&interpolateParams=true&sql_mode='NO_UNSIGNED_SUBTRACTION'",
	}
	if !sqltest.UsesMySQL() {
		all = append(all, "sql_mode='EMPTY_STRING_IS_NULL'")
	}
	for _, settings := range all {
		db, err := sql.Open("mysql", d.server.DSN+"?"+settings)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(settings, (&database{DB: db, Table: d.Table}).doClaims)
		t.Run(settings, (&database{DB: db, Table: d.Table}).claimNewResource)
		db.Close()
	}
}

func (d *database) claimNewResource(t *testing.T) {
	lease, err := newLocks(t).Mutex("new resource").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer lease.Unlock()
	tx, err := d.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	if err := d.Table.Claim(t.Context(), tx, "new resource", lease); err != nil {
		t.Error(err)
	}
}

// codedError is an application's error that resembles those of databases.
type codedError int

func (e codedError) Error() string { return "Error 1213 (40001): the database is locked" }
func (e codedError) Code() int     { return int(e) }

// doOutcomes checks that Do reports an unknown outcome exactly when its own work may have been committed.
func (d *database) doOutcomes(t *testing.T) {
	lock := newLocks(t).Mutex(t.Name())
	for _, own := range []error{codedError(5), &sqltx.CommitError{Err: errors.New("of another database")}} {
		runs := 0
		err := fence.Do(t.Context(), d.DB, lock, func(context.Context, *sql.Tx) error { runs++; return own })
		if err != own || runs != 1 {
			t.Errorf("got %v after %d runs, want %v after one", err, runs, own)
		}
	}
	err := fence.Do(t.Context(), d.DB, lock, func(_ context.Context, tx *sql.Tx) error { return tx.Commit() })
	if !errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("VIOLATION: got %v for a function that committed, want ErrUnknown", err)
	}
}

// idleTimeout checks the timeout that the claim sets, for a new resource and for a known one.
func (d *database) idleTimeout(t *testing.T) {
	locks := newLocks(t)
	for i, c := range []struct {
		session string
		idle    time.Duration
		want    string
	}{
		{"0", 0, "1min"}, {"0", 90 * time.Second, "90s"}, {"45500", 0, "45500ms"}, {"1d", time.Hour, "1h"},
		{"0", 1 << 62, "2147483647ms"},
	} {
		join := map[bool]string{true: "&", false: "?"}[strings.Contains(d.server.DSN, "?")]
		db, err := sql.Open("pgx", d.server.DSN+join+"idle_in_transaction_session_timeout="+c.session)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		for range 2 {
			var got string
			err := fence.Table{Idle: c.idle}.Do(t.Context(), db, locks.Mutex(fmt.Sprint(t.Name(), i)),
				func(ctx context.Context, tx *sql.Tx) error {
					return tx.QueryRowContext(ctx, "SHOW idle_in_transaction_session_timeout").Scan(&got)
				})
			if err != nil || got != c.want {
				t.Errorf("%+v: got %q, %v", c, got, err)
			}
		}
	}
}
