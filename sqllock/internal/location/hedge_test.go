package location

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// failingOver is a model of an address that leads to one server until the failover, and then to another.
type failingOver struct {
	sqldriver.Connector
	failover       time.Time
	before, after  time.Duration // how long the two take to accept a login
	attempts, open atomic.Int32
}

func (f *failingOver) Connect(ctx context.Context) (sqldriver.Conn, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	f.attempts.Add(1)
	login := f.after
	if time.Now().Before(f.failover) {
		login = f.before
	}
	began := time.Now()
	task.Sleep(ctx, login)
	if time.Since(began) < login {
		return nil, ctx.Err()
	}
	f.open.Add(1)
	return countedConn{open: &f.open}, nil
}

type countedConn struct {
	sqldriver.Conn
	open *atomic.Int32
}

func (c countedConn) Close() error {
	c.open.Add(-1)
	return nil
}

func TestPoolLeavesAHungServerAndAwaitsASlowOne(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name          string
		before, after time.Duration // the failover is at 20 s
		want          time.Duration
		attempts      int32
		err           error
	}{
		{"healthy", 0, 0, 0, 1, nil},
		{"slow", 31 * s, 31 * s, 31 * s, 2, nil},
		{"very slow", 140 * s, 140 * s, 140 * s, 5, nil},
		{"hung, healthy", forever, 0, 30 * s, 2, nil},
		{"hung, slow", forever, 45 * s, 75 * s, 3, nil},
		{"two connect at once", 40 * s, 10 * s, 40 * s, 2, nil},
		{"hung, hung", forever, forever, 150 * s, 5, context.DeadlineExceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				server := &failingOver{failover: began.Add(20 * s), before: c.before, after: c.after}
				db := newPool(server)

				err := db.PingContext(t.Context())
				db.Close()
				if took := time.Since(began); !errors.Is(err, c.err) || took != c.want {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.err, c.want)
				}
				// At connectTimeout, a further attempt may begin before the context has ended.
				if n := server.attempts.Load(); n != c.attempts && (c.err == nil || n != c.attempts+1) {
					t.Errorf("%d attempts, want %d", n, c.attempts)
				}
				if n := server.open.Load(); n != 0 {
					t.Errorf("%d connections have stayed open", n)
				}
			})
		})
	}
}
