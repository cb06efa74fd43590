package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

const slowDial = 2600 * time.Millisecond

// slowNetwork has dials that take delay. It counts them, and the open connections.
type slowNetwork struct{ delay, dialing, open atomic.Int64 }

type countedConn struct {
	net.Conn
	open *atomic.Int64
}

func (c countedConn) Close() error {
	c.open.Add(-1)
	return nil
}

func (n *slowNetwork) dial(ctx context.Context, _ string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
	n.dialing.Add(1)
	defer n.dialing.Add(-1)
	if !task.Sleep(ctx, time.Duration(n.delay.Load())) {
		return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
	}
	n.open.Add(1)
	return countedConn{open: &n.open}, nil
}

type noClient struct{ rueidis.Client }

func (noClient) Close() {}

// withSlowNetwork runs f in fake time, and checks that Close leaves nothing. attempt closes the connection that it gets.
func withSlowNetwork(t *testing.T, f func(t *testing.T, n *slowNetwork, attempt func(time.Duration) error)) {
	synctest.Test(t, func(t *testing.T) {
		n := &slowNetwork{}
		n.delay.Store(int64(slowDial))
		r := newRedialer(n.dial)
		defer func() {
			began := time.Now()
			redialing{noClient{}, r.life}.Close()
			if n.open.Load() != 0 || n.dialing.Load() != 0 || time.Since(began) != 0 {
				t.Errorf("Close took %v, and left %d connections and %d dials", time.Since(began), n.open.Load(), n.dialing.Load())
			}
		}()
		f(t, n, func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			conn, err := r.connect(ctx, "redis.invalid:6379", &net.Dialer{}, nil)
			if err == nil {
				conn.Close()
			}
			return err
		})
	})
}

func TestDialOutlivesItsAttempt(t *testing.T) {
	withSlowNetwork(t, func(t *testing.T, _ *slowNetwork, attempt func(time.Duration) error) {
		for range 5 {
			err := attempt(500 * time.Millisecond)
			if _, unsent := classify(err).(wire.Unsent); !unsent || !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("got %v, want a timeout of a request that was not sent", err)
			}
		}
		if err := attempt(500 * time.Millisecond); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // Close finds a spare connection and dials
	})
}

func TestDialOfAnOldAddressDelaysNoAttempt(t *testing.T) {
	withSlowNetwork(t, func(t *testing.T, n *slowNetwork, attempt func(time.Duration) error) {
		attempt(time.Millisecond)
		n.delay.Store(1)
		if err := attempt(time.Millisecond); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAbandonedDialsAreBounded(t *testing.T) {
	withSlowNetwork(t, func(t *testing.T, n *slowNetwork, attempt func(time.Duration) error) {
		for range 100 {
			attempt(time.Millisecond)
		}
		if got := n.dialing.Load(); got != maxDetachedDials {
			t.Errorf("%d dials, want %d", got, maxDetachedDials)
		}
		time.Sleep(slowDial)
		if got := n.open.Load(); got != 1 {
			t.Errorf("%d spare connections, want 1", got)
		}
		time.Sleep(keepSpareFor)
		if got := n.open.Load(); got != 0 {
			t.Errorf("%d spare connections have not expired", got)
		}
	})
}

// A dial takes longer than any attempt, and than the probes of Purge.
func TestOpenReconnectsWithSlowDials(t *testing.T) {
	redis := redistest.Start(t)
	target, err := Read("redis://" + redis.Addr)
	if err != nil {
		t.Fatal(err)
	}
	const timeout = 250 * time.Millisecond
	var first atomic.Pointer[net.Conn]
	target.options.DialCtxFn = func(ctx context.Context, addr string, d *net.Dialer, c *tls.Config) (net.Conn, error) {
		if first.Load() != nil && !task.Sleep(ctx, purgeTimeout+1100*time.Millisecond) {
			return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
		}
		conn, err := connect(ctx, addr, d, c)
		first.CompareAndSwap(nil, &conn)
		return conn, err
	}
	s, err := target.Open(t.Context(), server.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	(*first.Load()).Close()
	for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(10 * time.Millisecond) {
		_, err = s.Do(t.Context(), server.Request{Timeout: timeout, Args: []string{"PING"}})
		if err == nil {
			return
		}
	}
	t.Fatal(err)
}
