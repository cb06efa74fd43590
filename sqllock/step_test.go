package sqllock

import (
	"context"
	"crypto/rand"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// database is a server with pawl's tables.
type database struct {
	*sqltest.Server
	kind Dialect
}

// TestStep has the tests of a step that need this package's internals. They share one server of each kind.
func TestStep(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		start func(testing.TB, ...string) *sqltest.Server
		kind  Dialect
	}{{"PostgreSQL", sqltest.StartPostgres, PostgreSQL}, {"MariaDB", sqltest.StartMariaDB, MySQL}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			db := database{c.start(t), c.kind}
			openTable(t, db.URL, "pawl_lock").Close()
			t.Run("NoWriteOutsideItsWindow", func(t *testing.T) { testNoWriteOutsideItsWindow(t, db) })
			t.Run("LeaveUndoesATryWithoutResponse", func(t *testing.T) { testLeaveUndoesATryWithoutResponse(t, db) })
			t.Run("EachShortcutSavesStatements", func(t *testing.T) { testEachShortcutSavesStatements(t, db) })
			t.Run("ReleaseNotifiesUnseenWaiters", func(t *testing.T) { testReleaseNotifiesUnseenWaiters(t, db) })
			t.Run("LostFreeRowIsReadAgain", func(t *testing.T) { testLostFreeRowIsReadAgain(t, db) })
			t.Run("Join", func(t *testing.T) { testJoin(t, db) })
			t.Run("Reservation", func(t *testing.T) { testReservation(t, db) })
			t.Run("Merged", func(t *testing.T) { testMerged(t, db) })
			t.Run("ConformanceWithoutShortcuts", func(t *testing.T) { testConformanceWithoutShortcuts(t, db) })
		})
	}
}

// A write that is based on an estimate of the server's clock is applied only if the estimate was right, in every form
// of the statement. Otherwise a hold could expire on the server before its holder stops.
func testNoWriteOutsideItsWindow(t *testing.T, db database) {
	d := openTable(t, db.URL, "windows")
	revisions := make(map[string]int64)
	swap := func(w window, notifications []state.Notification, names ...string) (written int) {
		var writes []*write
		for _, name := range names {
			r := &record{Record: state.Record{Name: name, Notifications: notifications}, rev: newRevision()}
			writes = append(writes, &write{record: r, previous: revisions[name], state: "{}"})
		}
		if err := d.withConn(t.Context(), "swap", time.Minute, func(ctx context.Context, c *conn) error {
			c.dialect.swap(ctx, c, writes, w)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for _, r := range writes {
			if r.result.outcome == applied {
				revisions[r.Name] = r.rev
				written++
			} else if r.result.outcome != conflict {
				t.Fatal(r.result.err)
			}
		}
		return written
	}
	now, hour := time.Now().UnixMicro(), time.Hour.Microseconds()
	var notifications []state.Notification
	for _, process := range []string{"a", "b", "c"} { // The first round inserts, the others update.
		for _, names := range [][]string{{"x"}, {"y", "z"}} {
			for _, wrong := range []window{{now - hour, now - 1}, {now + hour, now + 2*hour}} {
				if swap(wrong, notifications, names...) > 0 {
					t.Errorf("VIOLATION: %v wrote %q outside the window", d.kind, names)
				}
			}
			if n := swap(window{now, now + hour}, notifications, names...); n != len(names) {
				t.Errorf("%v wrote %d of %q within the window", d.kind, n, names)
			}
		}
		notifications = append(notifications, state.Notification{Process: process, ID: "1", Signal: driver.Changed})
	}
	revisions["y"]++ // Stale.
	stale := revisions["y"]
	if n := swap(window{now, now + hour}, nil, "x", "y", "z", "new"); n != 3 || revisions["y"] != stale {
		t.Errorf("VIOLATION: %v reports %d of 4 rows as written, and one was stale", d.kind, n)
	}
}

// The write of a Try gets no response. The server runs it before Leave or after it, on a row or where there is none.
// The Try is not repeated, its outcome is unknown, and after Leave the name is free.
func testLeaveUndoesATryWithoutResponse(t *testing.T, db database) {
	other, direct := openTable(t, db.URL, "pawl_lock"), db.DB()
	for path, disabled := range map[string]shortcut{"plain": allShortcuts, "shortcuts": 0} {
		d := db.intercepted(t, disabled)
		for _, row := range []string{"no row", "free row", "own free row"} {
			for _, arrival := range []string{"before Leave", "after Leave"} {
				t.Run(path+"/"+row+"/"+arrival, func(t *testing.T) {
					name := t.Name()
					switch row {
					case "free row":
						release(t, other, acquire(t, other, mutex(name)))
					case "own free row":
						release(t, d, acquire(t, d, mutex(name)))
					}
					var withheld []statement
					ctx := intercept(t.Context(), func(s statement) error {
						if !s.writes() {
							return nil
						}
						withheld = append(withheld, s)
						return io.ErrUnexpectedEOF
					})
					p := enter(t, d, mutex(name))
					_, err := p.Try(ctx, 1)
					if len(withheld) == 0 {
						t.Fatalf("Try has sent no write: %v", err)
					}
					if err == nil || driver.Certain(err) || len(withheld) > 1 {
						t.Fatalf("VIOLATION: after %d writes without a response Try returns %v", len(withheld), err)
					}
					if arrival == "before Leave" {
						withheld[0].run(t, direct)
					}
					if err := p.Leave(t.Context()); err != nil {
						t.Fatal(err)
					}
					if arrival == "after Leave" {
						withheld[0].run(t, direct)
					}
					_, err = enter(t, other, mutex(name)).Try(t.Context(), 1)
					if errors.Is(err, driver.ErrHeld) {
						t.Error("VIOLATION: after Leave the name is held")
					} else if err != nil {
						t.Error(err)
					}
				})
			}
		}
	}
}

// The fast path finds a free row that another process is writing. A compare-and-swap would meet the same lock.
func testLostFreeRowIsReadAgain(t *testing.T, db database) {
	if db.kind != PostgreSQL {
		return // MySQL's fast path returns no row, so a read always follows.
	}
	other, name := openTable(t, db.URL, "pawl_lock"), rand.Text()
	release(t, other, acquire(t, other, mutex(name)))
	tx, err := other.db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec("UPDATE pawl_lock SET last = last + 1" + (&merger{db: db}).where(name)); err != nil {
		t.Fatal(err)
	}
	d := db.intercepted(t, 0)
	release(t, d, acquire(t, d, mutex(rand.Text()))) // The handshake is not counted.
	var writes []bool
	_, err = enter(t, d, mutex(name)).Try(intercept(t.Context(), func(s statement) error {
		writes = append(writes, s.writes())
		if len(writes) == 2 {
			return tx.Rollback()
		}
		return nil
	}), 1)
	if err != nil || !slices.Equal(writes, []bool{true, false, true}) {
		t.Errorf("Try returns %v, and of its statements these write: %v", err, writes)
	}
}

// The error of a later attempt must not hide that an earlier one may have been applied.
func TestUnknownOutcomeOutlastsALaterRefusal(t *testing.T) {
	d := New(unconnected(t), PostgreSQL, nil)
	defer d.Close()
	for _, later := range []error{errors.New("server refused TLS connection"), driver.ErrInvalid, driver.ErrNotDone} {
		r := d.newRequest("x", nil)
		r.wasUnknown = true
		r.result = unwrittenResult(later)
		close(r.done)
		if err := d.await(t.Context(), "acquire", r); driver.Certain(err) || errors.Is(err, driver.ErrDenied) {
			t.Errorf("VIOLATION: the client would not clean up after %v", err)
		}
	}
}

func mutex(name string) driver.Request {
	hold := driver.Hold{Kind: driver.Exclusive, Name: name, ID: rand.Text() + ":1", Permits: 1, TTL: time.Minute}
	return driver.Request{Hold: hold, Notify: func(driver.Signal) {}}
}

func enter(t *testing.T, d *Driver, r driver.Request) driver.Place {
	t.Helper()
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func acquire(t *testing.T, d *Driver, r driver.Request) driver.Hold {
	t.Helper()
	g, err := enter(t, d, r).Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	r.Token = g.Token
	return r.Hold
}

func release(t *testing.T, d *Driver, h driver.Hold) {
	t.Helper()
	if err := d.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
}

// statement is what a driver is about to send.
type statement struct {
	text string
	args []sqldriver.NamedValue
}

func (s statement) writes() bool {
	return strings.Contains(s.text, "INSERT") || strings.Contains(s.text, "UPDATE")
}

func (s statement) run(t *testing.T, db *sql.DB) {
	t.Helper()
	var args []any
	for _, a := range s.args {
		args = append(args, a.Value)
	}
	if _, err := db.Exec(s.text, args...); err != nil {
		t.Fatal(err)
	}
}

type interceptorKey struct{}

// intercept returns a context whose requests call f before each of their statements. If f returns an error, that is the
// statement's, and it is not sent. Background work is not intercepted.
func intercept(ctx context.Context, f func(statement) error) context.Context {
	return context.WithValue(ctx, interceptorKey{}, f)
}

// intercepted returns a driver whose requests can be intercepted.
func (db database) intercepted(t *testing.T, disabled shortcut) *Driver {
	pool := sql.OpenDB(interceptingConnector{db.DB().Driver(), db.DSN})
	t.Cleanup(func() { pool.Close() })
	d := New(pool, db.kind, nil)
	d.disabled = disabled
	t.Cleanup(func() { d.Close() })
	return d
}

type interceptingConnector struct {
	driver sqldriver.Driver
	dsn    string
}

func (c interceptingConnector) Driver() sqldriver.Driver { return nil }

func (c interceptingConnector) Connect(context.Context) (sqldriver.Conn, error) {
	conn, err := c.driver.Open(c.dsn)
	if err != nil {
		return nil, err
	}
	return interceptingConn{conn}, nil
}

type interceptingConn struct{ sqldriver.Conn }

func callInterceptor(ctx context.Context, s statement) error {
	if f, ok := ctx.Value(interceptorKey{}).(func(statement) error); ok {
		return f(s)
	}
	return nil
}

func (c interceptingConn) QueryContext(ctx context.Context, text string, args []sqldriver.NamedValue) (sqldriver.Rows, error) {
	if err := callInterceptor(ctx, statement{text, args}); err != nil {
		return nil, err
	}
	return c.Conn.(sqldriver.QueryerContext).QueryContext(ctx, text, args)
}

func (c interceptingConn) ExecContext(ctx context.Context, text string, args []sqldriver.NamedValue) (sqldriver.Result, error) {
	if err := callInterceptor(ctx, statement{text, args}); err != nil {
		return nil, err
	}
	return c.Conn.(sqldriver.ExecerContext).ExecContext(ctx, text, args)
}
