package server_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// recorder records the statements that are sent to a server.
type recorder struct {
	mu  sync.Mutex
	all []string
}

func (p *recorder) note(query string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range args {
		query += fmt.Sprintf("\n%s %v", a, a) // bytes as text as well
	}
	p.all = append(p.all, query)
}

func (p *recorder) drain() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.all
	p.all = nil
	return all
}

// about is how many of the statements up to now name a lock.
func (p *recorder) about(name string) (n int) {
	for _, s := range p.drain() {
		if strings.Contains(s, name) || strings.Contains(s, fmt.Sprintf("%x", name)) {
			n++
		}
	}
	return n
}

func (p *recorder) TraceQueryStart(ctx context.Context, _ *pgx.Conn, d pgx.TraceQueryStartData) context.Context {
	p.note(d.SQL, d.Args...)
	return ctx
}

func (p *recorder) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

type recordingConnector struct {
	sqldriver.Connector
	*recorder
}

type recordingConn struct {
	sqldriver.Conn
	*recorder
}

func (c recordingConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	return recordingConn{conn, c.recorder}, err
}

func (c recordingConn) QueryContext(ctx context.Context, query string,
	args []sqldriver.NamedValue) (sqldriver.Rows, error) {
	c.note(query)
	return c.Conn.(sqldriver.QueryerContext).QueryContext(ctx, query, args)
}

func (c recordingConn) ExecContext(ctx context.Context, query string,
	args []sqldriver.NamedValue) (sqldriver.Result, error) {
	c.note(query)
	return c.Conn.(sqldriver.ExecerContext).ExecContext(ctx, query, args)
}

func (c recordingConn) BeginTx(ctx context.Context, opts sqldriver.TxOptions) (sqldriver.Tx, error) {
	return c.Conn.(sqldriver.ConnBeginTx).BeginTx(ctx, opts)
}

// recorded returns a driver on a pool of its own, and the statements that it sends.
func (s product) recorded(t testing.TB) (*sqllock.Driver, *recorder) {
	t.Helper()
	p := new(recorder)
	var db *sql.DB
	if s.dialect == sqllock.PostgreSQL {
		config, err := pgx.ParseConfig(s.DSN)
		if err != nil {
			t.Fatal(err)
		}
		config.Tracer = p
		db = stdlib.OpenDB(*config)
	} else {
		config, err := mysql.ParseDSN(s.DSN)
		if err != nil {
			t.Fatal(err)
		}
		c, err := mysql.NewConnector(config)
		if err != nil {
			t.Fatal(err)
		}
		db = sql.OpenDB(recordingConnector{c, p})
	}
	t.Cleanup(func() { db.Close() })
	return s.on(t, db, nil), p
}

// PostgreSQL gives a row another xmin when it is changed, and another xmax when it is only locked. Both are writes.
func testRefusalWritesNothing(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	holder, waiter, db := s.open(t), s.open(t), s.pool(t, "")
	d, sent := s.recorded(t)
	version := func() (v string) {
		check(t, db.QueryRow("SELECT concat_ws(' ', xmin, xmax, ctid) FROM "+s.table).Scan(&v))
		return v
	}
	refuse := func(when string) {
		before := version()
		sent.drain()
		const calls = 3
		for range calls {
			if err := try(t, d, "stock"); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("%s%s: got %v, want ErrHeld", testkit.ViolationIf(err == nil), when, err)
			}
		}
		if n := sent.about("stock"); n != calls {
			t.Errorf("%s: %d statements for %d refusals", when, n, calls)
		}
		if after := version(); after != before {
			t.Errorf("%s: refusals changed the row's version from %s to %s", when, before, after)
		}
	}
	mustRelease(t, d, mustAcquire(t, d, "stock", time.Hour)) // so that d remembers the row as free
	mustAcquire(t, holder, "stock", time.Hour)
	refuse("held")
	mustWait(t, waiter, "stock", time.Hour)
	refuse("with a waiter")
}

// Which commits PostgreSQL need not flush before it answers: those of releases, unless they leave a minimum hold or a
// hold whose time would be long.
func testOnlyShortReleasesSkipTheFlush(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	d, sent := s.recorded(t)
	light := func() bool { return strings.Contains(strings.Join(sent.drain(), "\n"), "\noff off") }
	cycle := func(name string, ttl time.Duration, end driver.End) (taken, released bool) {
		sent.drain()
		c := mustAcquire(t, d, name, ttl)
		taken = light()
		if err := d.Release(within(t, soon), c.Hold, end); err != nil {
			t.Fatal(err)
		}
		return taken, light()
	}
	for _, c := range []struct {
		name  string
		ttl   time.Duration
		end   driver.End
		light bool
	}{{"short", 30 * time.Second, driver.End{}, true}, {"long", 2 * time.Minute, driver.End{}, false},
		{"kept", 30 * time.Second, driver.End{Keep: time.Minute}, false}} {
		eventually(t, c.name, func() bool { // A busy machine misses the cache now and then.
			if c.end.Keep > 0 {
				c.name += "."
			}
			taken, released := cycle(c.name, c.ttl, c.end)
			if taken || released && !c.light {
				t.Errorf("%s: taken without a flush: %v; released without one: %v", c.name, taken, released)
			}
			return released == c.light
		})
	}
	// A waiter is notified as usual.
	a := mustAcquire(t, d, "wanted", 30*time.Second)
	b := mustWait(t, s.open(t), "wanted", time.Minute)
	sent.drain()
	mustRelease(t, d, a)
	if !light() {
		t.Error("released with a flush, though somebody waits")
	}
	if err := b.get(within(t, soon)); err != nil {
		t.Error(err)
	}
}

// A free name takes one statement to acquire and one to release, at any distance. So does a handover on PostgreSQL.
func testUncontendedRequestsTakeOneStatement(t *testing.T, s product) {
	d, sent := s.recorded(t)
	distant, sentFar := s.far(t, 60*time.Millisecond).recorded(t)
	for d, sent := range map[*sqllock.Driver]*recorder{d: sent, distant: sentFar} {
		name := ""
		eventually(t, "a new name and a used one take two statements each", func() bool {
			name = "cycle " + rand.Text()
			sent.drain()
			for range 2 {
				mustRelease(t, d, mustAcquire(t, d, name, time.Minute))
			}
			return sent.about(name) == 4
		})
	}
	held := mustAcquire(t, d, "renewed", time.Minute)
	eventually(t, "ten renewals with ten statements", func() bool {
		sent.drain()
		for range 10 {
			if err := renew(t, d, held); err != nil {
				t.Fatal(err)
			}
		}
		return sent.about("renewed") == 10
	})
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	other, heard := s.recorded(t)
	eventually(t, "handed over with two statements", func() bool {
		a := mustAcquire(t, d, "passed on", time.Minute)
		b := mustWait(t, other, "passed on", time.Minute)
		eventually(t, "it listens", func() bool { return other.Waiting() == "notifications" })
		sent.drain()
		mustRelease(t, d, a)
		released := sent.about("passed on")
		select {
		case <-b.signals:
		case <-time.After(soon):
			t.Fatal("the waiter was not notified")
		}
		heard.drain()
		if err := b.get(within(t, soon)); err != nil {
			t.Fatal(err)
		}
		taken := heard.about("passed on")
		mustRelease(t, other, b)
		return released == 1 && taken == 1
	})
}
