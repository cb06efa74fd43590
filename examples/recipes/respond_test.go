package recipes

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// fencedRequest is a request that sells an item under fence.Do.
type fencedRequest struct {
	*testing.T
	ctx     context.Context
	cancel  context.CancelFunc
	db      *sql.DB // through link
	link    *testkit.Proxy
	direct  *sql.DB
	backend *memlock.Driver
	locks   *pawl.Client
}

// sell inserts an order, and then calls then, if that is not nil.
func (r *fencedRequest) sell(then func(ctx context.Context, tx *sql.Tx) error) error {
	return fence.Do(r.ctx, r.db, r.locks.Mutex(r.Name()), func(ctx context.Context, tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1)", r.Name()); err != nil || then == nil {
			return err
		}
		return then(ctx, tx)
	})
}

// sellWithSlowCommit withholds the server's response to the commit, and calls meanwhile once the order is committed.
func (r *fencedRequest) sellWithSlowCommit(meanwhile func()) error {
	done := make(chan error, 1)
	go func() {
		done <- r.sell(func(context.Context, *sql.Tx) error { r.link.Block(testkit.Down, true); return nil })
	}()
	defer r.link.Cut()
	testkit.Eventually(r.T, "the order", r.hasOrder)
	meanwhile()
	return <-done
}

func (r *fencedRequest) hasOrder() (found bool) {
	if err := r.direct.QueryRow("SELECT EXISTS (SELECT FROM orders WHERE name = $1)", r.Name()).Scan(&found); err != nil {
		r.Fatal(err)
	}
	return found
}

func (r *fencedRequest) loseLease() { r.backend.Expire(r.Name()) }

// holdElsewhere lets another process hold the lock.
func (r *fencedRequest) holdElsewhere() {
	lease, err := client(r.T, r.backend).Mutex(r.Name()).Lock(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { lease.Unlock() })
}

func (r *fencedRequest) setDeadline(d time.Duration) {
	ctx, cancel := context.WithTimeout(r.ctx, d)
	r.Cleanup(cancel)
	r.ctx = ctx
}

// The errors that Respond could test. Each case lists all that its error matches.
var fencedErrors = []error{pawl.ErrUnknown, fence.ErrStale, pawl.ErrLost, pawl.ErrUnavailable, ErrSoldOut, pawl.ErrHeld,
	context.Canceled, context.DeadlineExceeded}

var fencedCases = []struct {
	name      string
	call      func(*fencedRequest) error
	matches   []error
	status    int
	committed bool
}{
	{"success", func(r *fencedRequest) error { return r.sell(nil) }, nil, 204, true},
	{"lease lost during the commit", func(r *fencedRequest) error { return r.sellWithSlowCommit(r.loseLease) },
		[]error{pawl.ErrUnknown, pawl.ErrLost, context.Canceled}, 500, true},
	{"cancelled during the commit", func(r *fencedRequest) error { return r.sellWithSlowCommit(r.cancel) },
		[]error{pawl.ErrUnknown, context.Canceled}, 500, true},
	{"own error after a commit by the function", func(r *fencedRequest) error {
		return r.sell(func(_ context.Context, tx *sql.Tx) error { return errors.Join(tx.Commit(), ErrSoldOut) })
	}, []error{pawl.ErrUnknown, ErrSoldOut}, 500, true},

	{"stale token", func(r *fencedRequest) error {
		if _, err := r.db.Exec("INSERT INTO pawl_fence VALUES ($1, 9e18, 'later', 0)", r.Name()); err != nil {
			r.Fatal(err)
		}
		return r.sell(nil)
	}, []error{fence.ErrStale}, 503, false},
	{"lease lost", func(r *fencedRequest) error {
		return r.sell(func(ctx context.Context, _ *sql.Tx) error { r.loseLease(); <-ctx.Done(); return ctx.Err() })
	}, []error{pawl.ErrLost, context.Canceled}, 503, false},
	{"lease lost in an outage", func(r *fencedRequest) error {
		r.locks = r.locks.With(pawl.Options{TTL: 2 * time.Second})
		return r.sell(func(ctx context.Context, _ *sql.Tx) error {
			r.backend.Break(errors.New("connection refused"))
			<-ctx.Done()
			return nil
		})
	}, []error{pawl.ErrLost}, 503, false},
	{"own error without the lease", func(r *fencedRequest) error {
		return r.sell(func(ctx context.Context, _ *sql.Tx) error { r.loseLease(); <-ctx.Done(); return ErrSoldOut })
	}, []error{pawl.ErrLost, ErrSoldOut}, 503, false},
	{"outage", func(r *fencedRequest) error {
		r.backend.Break(errors.New("connection refused"))
		r.locks = r.locks.With(pawl.Options{Wait: time.Second})
		return r.sell(nil)
	}, []error{pawl.ErrUnavailable, context.DeadlineExceeded}, 503, false},

	{"own error", func(r *fencedRequest) error {
		return r.sell(func(context.Context, *sql.Tx) error { return ErrSoldOut })
	}, []error{ErrSoldOut}, 410, false},
	{"held for longer than Wait", func(r *fencedRequest) error {
		r.holdElsewhere()
		r.locks = r.locks.With(pawl.Options{Wait: time.Second})
		return r.sell(nil)
	}, []error{pawl.ErrHeld, context.DeadlineExceeded}, 409, false},
	{"held until the deadline", func(r *fencedRequest) error {
		r.holdElsewhere()
		r.setDeadline(time.Second)
		return r.sell(nil)
	}, []error{pawl.ErrHeld, context.DeadlineExceeded}, 409, false},

	{"deadline in a statement", func(r *fencedRequest) error {
		r.setDeadline(time.Second)
		return r.sell(func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "SELECT pg_sleep(60)")
			return err
		})
	}, []error{context.DeadlineExceeded}, 503, false},
	{"cancelled, with another error than the context's", func(r *fencedRequest) error {
		return r.sell(func(_ context.Context, tx *sql.Tx) (err error) {
			r.cancel()
			for err == nil {
				_, err = tx.Exec("SELECT 1")
			}
			return err
		})
	}, nil, 503, false},
	{"error of the database", func(r *fencedRequest) error {
		return r.sell(func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "SELECT 1/0")
			return err
		})
	}, nil, 500, false},
}

func TestResponsesAfterFenceDo(t *testing.T) {
	server := sqltest.StartPostgres(t)
	direct := server.DB()
	marks, err := fence.Table{Dialect: fence.PostgreSQL}.CreateTable()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := direct.Exec(marks + "; CREATE TABLE orders (name TEXT)"); err != nil {
		t.Fatal(err)
	}

	for _, c := range fencedCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newFencedRequest(t, server, direct)
			err := c.call(r)
			for _, target := range fencedErrors {
				if want := slices.Contains(c.matches, target); errors.Is(err, target) != want {
					t.Errorf("%v: matches %q: %t, want %t", err, target, !want, want)
				}
			}

			w := httptest.NewRecorder()
			Respond(w, httptest.NewRequestWithContext(r.ctx, "POST", "/orders", nil), err)
			invitesRetry := w.Header().Get("Retry-After") != ""
			if w.Code != c.status || invitesRetry != (c.status == http.StatusConflict || c.status == http.StatusServiceUnavailable) {
				t.Errorf("%v: status %d with the headers %v, want %d", err, w.Code, w.Header(), c.status)
			}

			if got := r.hasOrder(); got != c.committed {
				t.Errorf("VIOLATION: %v: committed: %t, want %t", err, got, c.committed)
			}
		})
	}
}

func newFencedRequest(t *testing.T, server *sqltest.Server, direct *sql.DB) *fencedRequest {
	r := &fencedRequest{T: t, link: testkit.StartProxy(t, server.Addr), direct: direct, backend: memlock.New()}
	r.ctx, r.cancel = context.WithCancel(t.Context())
	r.locks = pawl.New(r.backend)
	t.Cleanup(func() { r.locks.Close() })

	var err error
	r.db, err = sql.Open(server.Driver, strings.Replace(server.DSN, server.Addr, r.link.Addr, 1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.db.Close() })
	return r
}
