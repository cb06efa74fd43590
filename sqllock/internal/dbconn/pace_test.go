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

// The pool reports an idle connection, which another call takes first. So database/sql makes an attempt out of turn.
func TestCallThatLosesTheIdleConnectionWaitsForIt(t *testing.T) {
	for _, lostAfter := range []int{1, 2} { // that many reads of the pool's usage
		synctest.Test(t, func(t *testing.T) {
			server := &closingServer{attempts: new(atomic.Int64)}
			o := poolOf(t, 0, server)
			only := connect(t, o, time.Second)
			server.returns = time.Now().Add(time.Hour)
			o.Conn(t.Context())

			usage, reads := o.usage, 0
			o.usage = func() (limit, inUse, idle int) {
				reads++
				if reads <= lostAfter {
					return 0, 0, 1
				}
				return usage()
			}
			time.AfterFunc(reconnectInterval/2, func() { only.Close() })
			conn, err := o.Conn(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			conn.Close()
			if n, want := server.attempts.Load()-2, int64(lostAfter-1); n != want {
				t.Errorf("%d further attempts, want %d", n, want)
			}
		})
	}
}

// If the hook PrepareConn of a pgxpool fails, the connection can stay idle, and each call for it gets that error.
func TestCallGetsTheErrorOfAnIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := closingServer{returns: time.Now().Add(time.Hour), attempts: new(atomic.Int64)}
		o := poolOf(t, 0, server)
		o.Conn(t.Context())
		o.usage = func() (limit, inUse, idle int) { return 0, 0, 1 }

		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := o.Conn(ctx)
		if took := time.Since(began); !errors.Is(err, io.EOF) || took > 2*reconnectInterval {
			t.Errorf("got %v after %v, want the pool's error within two intervals", err, took)
		}
		if n := server.attempts.Load(); n > int64(reconnectInterval/pacedPoll) {
			t.Errorf("the pool was called %d times", n)
		}
	})
}

func TestFailedCheckoutIsNotRepeatedWhileAttemptsSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &closingServer{attempts: new(atomic.Int64)}
		o := poolOf(t, 0, server)
		defer connect(t, o, time.Second).Close()
		server.returns = time.Now().Add(time.Hour)
		o.usage = func() (limit, inUse, idle int) { return 0, 0, 1 }

		_, err := o.Conn(t.Context())
		if n := server.attempts.Load() - 1; !errors.Is(err, io.EOF) || n != 1 {
			t.Errorf("got %v after %d calls of the pool, want the error of the first", err, n)
		}
	})
}
