package dbconn

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// slowServer is a model of a database whose connections take a time to open.
type slowServer struct {
	sqldriver.Conn
	delay time.Duration
}

func (slowServer) Driver() sqldriver.Driver { return nil }
func (slowServer) Close() error             { return nil }

func (s slowServer) Connect(ctx context.Context) (sqldriver.Conn, error) {
	if !task.Sleep(ctx, s.delay) {
		return nil, ctx.Err()
	}
	return s, nil
}

// connect makes calls of 5 s until one gets a connection, and fails if that takes longer than limit.
func connect(t *testing.T, o *Opener, limit time.Duration) *sql.Conn {
	t.Helper()
	for began := time.Now(); time.Since(began) < limit; {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		conn, err := o.Conn(ctx)
		cancel()
		if err == nil && time.Since(began) <= limit {
			return conn
		}
	}
	t.Fatalf("no connection within %v", limit)
	return nil
}

func slowPool(t *testing.T, size int, delay time.Duration) *Opener {
	db, life := sql.OpenDB(slowServer{delay: delay}), driverkit.NewLifetime(context.Background())
	db.SetMaxOpenConns(size)
	t.Cleanup(func() {
		life.End()
		life.Wait()
		db.Close()
	})
	return NewOpener(life, db, Pool{db, db}.Usage)
}

func TestAttemptOutlastsItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connect(t, slowPool(t, 0, 31*time.Second), 32*time.Second).Close()
		connect(t, slowPool(t, 2, 31*time.Second), 32*time.Second).Close()
		connect(t, slowPool(t, 1, 11*time.Second), 17*time.Second).Close()
	})
}

func TestSlowAttemptYieldsToAnIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := slowPool(t, 0, time.Minute)
		busy := connect(t, o, 2*time.Minute)
		time.AfterFunc(time.Millisecond, func() { busy.Close() })
		connect(t, o, slowAttempt).Close()
	})
}
