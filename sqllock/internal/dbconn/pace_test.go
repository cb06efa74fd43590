package dbconn

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

// closingServer is a model of a proxy that closes each new connection until its backend returns.
type closingServer struct {
	slowServer
	returns  time.Time
	attempts *atomic.Int64
}

func (s closingServer) Connect(context.Context) (sqldriver.Conn, error) {
	s.attempts.Add(1)
	time.Sleep(time.Millisecond)
	if time.Now().Before(s.returns) {
		return nil, io.EOF
	}
	return s.slowServer, nil
}

func TestCallsShareTheAttemptsThatFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, outage = 20, 10 * time.Second
		server := closingServer{returns: time.Now().Add(outage), attempts: new(atomic.Int64)}
		o := poolOf(t, 0, server)
		task.Each(make([]int, callers), callers, func(int, int) {
			for {
				began := time.Now()
				conn, err := o.Conn(t.Context())
				if err == nil {
					conn.Close()
					return
				}
				if took := time.Since(began); !errors.Is(err, io.EOF) || took > 250*time.Millisecond {
					t.Errorf("got %v after %v, want the server's error within two intervals", err, took)
					return
				}
			}
		})
		if n := server.attempts.Load(); n > 100+2*callers {
			t.Errorf("%d attempts in %v, want about ten a second", n, outage)
		}
		if late := time.Since(server.returns); late > 250*time.Millisecond {
			t.Errorf("the last caller connected %v after the outage", late)
		}
	})
}

func TestCallGetsNoErrorThatIsOlderThanItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := poolOf(t, 0, closingServer{returns: time.Now().Add(2 * time.Millisecond), attempts: new(atomic.Int64)})
		if _, err := o.Conn(t.Context()); err == nil {
			t.Fatal("the first attempt has succeeded")
		}
		time.Sleep(time.Millisecond)
		conn, err := o.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	})
}

// A server at its limit refuses new connections, while the one that exists works.
func TestCallThatWaitsForAnAttemptTakesAnIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &closingServer{attempts: new(atomic.Int64)}
		o := poolOf(t, 0, server)
		only, err := o.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		server.returns = time.Now().Add(time.Hour)
		if _, err := o.Conn(t.Context()); err == nil {
			t.Fatal("the server has accepted a second connection")
		}
		time.AfterFunc(time.Millisecond, func() { only.Close() })
		began := time.Now()
		task.Each(make([]int, 4), 4, func(int, int) {
			conn, err := o.Conn(t.Context())
			if err != nil {
				t.Error(err)
				return
			}
			conn.Close()
		})
		if took := time.Since(began); took >= reconnectInterval/2 {
			t.Errorf("the calls have waited for %v", took)
		}
	})
}
