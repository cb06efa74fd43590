package arguments

import (
	"context"
	"database/sql"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/record"
)

func TestGuards(t *testing.T) { checkAll(t, gateCases, httpCases, sqlCases) }

func checkAll(t *testing.T, groups ...cases) {
	for _, group := range groups {
		for name, run := range group {
			t.Run(name, func(t *testing.T) { check(t, run) })
		}
	}
}

// receivedLease is a lease that has arrived in a request.
type receivedLease struct {
	hold  string
	token int64
}

func (l receivedLease) Name() string { return l.hold }
func (l receivedLease) Token() int64 { return l.token }
func (l receivedLease) Err() error   { return nil }

func (c *caller) lease(token int64) fence.Lease { return receivedLease{c.temporary("hold"), token} }

type claimFunc = func(ctx context.Context, resource string, l fence.Lease) error

// claims raises a high-water mark with raise. Then claim must accept the same hold, and refuse an older one.
func (c *caller) claims(raise, claim claimFunc) {
	c.must(raise(c.ctx, c.temporary("stock"), c.lease(2)))
	c.overwriteAll()

	c.fails(claim(c.ctx, c.temporary("stock"), c.lease(1)), fence.ErrStale)
	c.must(claim(c.ctx, c.temporary("stock"), c.lease(2)))
}

func gateCase(claim func(*fence.Gate, string, fence.Lease) error) func(*caller) {
	return func(c *caller) {
		gate := &fence.Gate{}
		c.keep(gate)
		c.claims(gate.Guard().Claim, func(_ context.Context, resource string, l fence.Lease) error {
			return claim(gate, resource, l)
		})
	}
}

var gateCases = cases{
	"fence.Gate.Claim":       gateCase((*fence.Gate).Claim),
	"fence.Gate.ClaimShared": gateCase((*fence.Gate).ClaimShared),
	"fence.Gate.Check":       gateCase((*fence.Gate).Check),
	"fence.Show": func(c *caller) {
		c.must(fence.Show(c.temporary("stock"), c.lease(1)))
		c.keep(fence.Show(c.temporary("stock"), c.lease(0)))
	},
}

// post sends a request with a temporary path and temporary headers.
func (c *caller) post(handler http.Handler, header map[string]string, wantStatus int) {
	r := httptest.NewRequest(http.MethodPost, c.temporary("/stock"), nil)
	r.URL.Path = c.temporary("/stock")
	for name, value := range header {
		r.Header.Set(name, c.temporary(value))
	}

	w := httptest.NewRecorder()
	handler.ServeHTTP(w, r)
	c.keep(handler)
	c.overwriteAll()
	if w.Code != wantStatus {
		c.Errorf("VIOLATION: got the status %d, want %d: %s", w.Code, wantStatus, w.Body)
	}
}

func pathOf(r *http.Request) string { return r.URL.Path }

// keepingTransport keeps the headers of a request, and fails.
type keepingTransport struct{ caller *caller }

func (t keepingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	t.caller.keep(r.Header)
	return nil, io.EOF
}

var httpCases = cases{
	"fence.Handler.ServeHTTP": func(c *caller) {
		next := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { c.keep(r.Context()) })
		handler := &fence.Handler{Guard: new(fence.Gate).Guard(), Resource: pathOf, Next: next}
		c.post(handler, map[string]string{fence.TokenHeader: "2", fence.HoldHeader: "new"}, http.StatusOK)
		c.post(handler, map[string]string{fence.TokenHeader: "1", fence.HoldHeader: "old"}, http.StatusPreconditionFailed)
	},
	"fence.Transport.RoundTrip": func(c *caller) {
		transport := &fence.Transport{Base: keepingTransport{c}}
		r := httptest.NewRequestWithContext(fence.WithLease(c.ctx, c.lease(1)), http.MethodPost, "/stock", nil)
		_, err := transport.RoundTrip(r)
		c.fails(err, io.EOF)
	},
	"fence.CheckResponse": func(c *caller) {
		c.fails(fence.CheckResponse(&http.Response{
			StatusCode: http.StatusPreconditionFailed,
			Header:     http.Header{fence.SeenHeader: {"2"}},
			Request:    &http.Request{URL: &url.URL{Host: c.temporary("stock")}},
		}), fence.ErrStale)
	},
	"idempotency.Middleware": func(c *caller) {
		idempotent, err := idempotency.Middleware(c.locks, pathOf, temporaryFields[idempotency.Options](c))
		c.must(err)
		status := http.StatusCreated
		handler := idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			c.keep(r.Context())
			w.Header().Set("Location", c.temporary("/orders/1"))
			w.WriteHeader(status)
			w.Write(bytesOf(c.temporary("body")))
			status = http.StatusConflict
		}))

		for range 2 {
			c.post(handler, map[string]string{"Idempotency-Key": "key"}, http.StatusCreated)
		}
	},
}

func (c *caller) marks(d fence.Dialect) fence.Table {
	return fence.Table{Dialect: d, Name: c.temporary("marks")}
}

func (c *caller) records(d fence.Dialect) record.Table {
	return record.Table{Dialect: d, Name: c.temporary("records")}
}

func (c *caller) createTables(db sqltx.Conn, d fence.Dialect) {
	for _, create := range []func() (string, error){c.marks(d).CreateTable, c.records(d).CreateTable} {
		statement, err := create()
		c.must(err)
		c.must(db.Exec(c.ctx, statement))
	}
}

func (c *caller) sqlite() *sql.DB {
	db, err := sql.Open("sqlite", filepath.Join(c.TempDir(), "test.db"))
	c.must(db, err)
	c.Cleanup(func() { db.Close() })
	c.createTables(sqltx.Std(db), fence.SQLite)
	return db
}

func tableCase(claim func(fence.Table, context.Context, *sql.Tx, string, fence.Lease) error) func(*caller) {
	return func(c *caller) {
		tx, err := c.sqlite().Begin()
		c.must(err)
		defer tx.Rollback()

		raise := func(ctx context.Context, resource string, l fence.Lease) error {
			return c.marks(fence.SQLite).Claim(ctx, tx, resource, l)
		}
		c.claims(raise, func(ctx context.Context, resource string, l fence.Lease) error {
			return claim(c.marks(fence.SQLite), ctx, tx, resource, l)
		})
	}
}

func (c *caller) update(ctx context.Context, _ *sql.Tx) error        { return c.work(ctx) }
func (c *caller) insert(ctx context.Context, _ *sql.Tx) (int, error) { return 1, c.work(ctx) }

var sqlCases = cases{
	"fence.Table.Claim":       tableCase(fence.Table.Claim),
	"fence.Table.ClaimShared": tableCase(fence.Table.ClaimShared),
	"fence.Table.ClaimIn": tableCase(func(t fence.Table, ctx context.Context, tx *sql.Tx, resource string, l fence.Lease) error {
		const shared = false
		return t.ClaimIn(ctx, sqltx.StdTx(tx), resource, l, shared)
	}),
	"fence.Table.Do": func(c *caller) {
		c.must(temporaryFields[fence.Table](c).Do(c.ctx, c.sqlite(), c.locks.Mutex("stock"), c.update))
	},
	"fence.DoIn": func(c *caller) {
		c.must(fence.DoIn(c.ctx, sqltx.Std(c.sqlite()), c.marks(fence.SQLite), c.locks.Mutex("stock"), c.update))
	},
	"record.OnceInTx": func(c *caller) {
		c.must(record.OnceInTx(c.ctx, c.locks, c.sqlite(), c.records(fence.SQLite), c.temporary("key"), time.Hour, c.insert))
	},
	"record.OnceIn": func(c *caller) {
		db := sqltx.Std(c.sqlite())
		c.must(record.OnceIn(c.ctx, nil, db, c.records(fence.SQLite), c.temporary("key"), time.Hour, c.insert))
	},
	"record.OnceFenced": func(c *caller) {
		c.must(record.OnceFenced(c.ctx, c.sqlite(), c.locks.Mutex("stock"), c.temporary("key"), time.Hour, c.insert))
	},
	"record.OnceFencedIn": func(c *caller) {
		db, records, marks := sqltx.Std(c.sqlite()), c.records(fence.SQLite), c.marks(fence.SQLite)
		c.must(record.OnceFencedIn(c.ctx, db, records, marks, c.locks.Mutex("stock"), c.temporary("key"), time.Hour, c.insert))
	},
	"fence.Table.CreateTable":   func(c *caller) { c.must(c.marks(fence.SQLite).CreateTable()) },
	"record.Table.CreateTable":  func(c *caller) { c.must(c.records(fence.SQLite).CreateTable()) },
	"record.Table.Sweep":        func(c *caller) { c.must(c.records(fence.SQLite).Sweep(c.ctx, c.sqlite())) },
	"record.Table.SweepIn":      func(c *caller) { c.must(c.records(fence.SQLite).SweepIn(c.ctx, sqltx.Std(c.sqlite()))) },
	"fence/sqltx.Dialect.Table": func(c *caller) { c.must(fence.SQLite.Table(c.temporary("marks"))) },
	"fence/sqltx.Dialect.Quote": func(c *caller) { c.keep(fence.SQLite.Quote(c.temporary("marks"))) },
}
