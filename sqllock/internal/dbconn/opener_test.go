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
	return poolOf(t, size, slowServer{delay: delay})
}

func poolOf(t *testing.T, size int, server sqldriver.Connector) *Opener {
	db, life := sql.OpenDB(server), driverkit.NewLifetime(context.Background())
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

// movedServer is a model of a database whose name leads to a silent address until a failover.
type movedServer struct {
	slowServer
	failover time.Time
}

func (s movedServer) Connect(ctx context.Context) (sqldriver.Conn, error) {
	if time.Now().Before(s.failover) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.slowServer, nil
}

func TestFormerAddressDoesNotKeepAPoolOfOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, outage := range []time.Duration{3 * time.Second, 7 * time.Second, 30 * time.Second, 70 * time.Second} {
			o := poolOf(t, 1, movedServer{failover: time.Now().Add(outage)})
			connect(t, o, 3*outage+minDetached).Close()
		}
	})
}

// A connection is this slow if a dead host precedes the live one, and connect_timeout is 30 s.
func TestPoolOfOneOpensAVerySlowConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connect(t, slowPool(t, 1, 31*time.Second), 52*time.Second).Close()
	})
}

// timedConnector is a model of a client library with a timeout for connecting.
type timedConnector struct {
	sqldriver.Connector
	timeout time.Duration
}

func (c timedConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.Connector.Connect(ctx)
}

func TestPoolOfOneRecoversWithinItsTimeoutForConnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		for outage := time.Second; outage < 4*time.Minute; outage += 9 * time.Second {
			server := movedServer{failover: time.Now().Add(outage)}
			connect(t, poolOf(t, 1, timedConnector{server, timeout}), outage+timeout+time.Second).Close()
		}
	})
}
