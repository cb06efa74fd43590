package dbconn

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

func TestOnlyTheOldestCallIsInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := slowPool(t, 3, 0)
		o.InterruptOldest(0) // There is none.
		_, end := o.Begin(t.Context())
		end()
		oldest, end := o.Begin(t.Context())
		defer end()
		time.Sleep(time.Millisecond)
		next, end := o.Begin(t.Context())
		defer end()

		o.InterruptOldest(time.Second)
		if oldest.Err() != nil {
			t.Error("a recent call is interrupted")
		}
		time.Sleep(2 * time.Second)
		o.InterruptOldest(time.Second)
		if oldest.Err() != context.DeadlineExceeded || next.Err() != nil {
			t.Errorf("the oldest call has the error %v, and the next %v", oldest.Err(), next.Err())
		}
	})
}

func TestNoCallIsInterruptedAfterARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(limitedServer)
		o := poolOf(t, 3, server)
		call, end := o.Begin(t.Context())
		defer end()
		server.full.Store(true)
		o.Conn(t.Context())

		o.InterruptOldest(0)
		if call.Err() != nil {
			t.Error("a call is interrupted, although it may have the last connection")
		}
		time.Sleep(fullFor)
		o.InterruptOldest(0)
		if call.Err() == nil {
			t.Error("no call is interrupted long after a refusal")
		}
	})
}

func TestWaitForRoomInThePoolIsNotInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := slowPool(t, 1, 0)
		only := connect(t, o, time.Second)
		time.AfterFunc(time.Second, func() { o.InterruptOldest(0) })
		time.AfterFunc(2*time.Second, func() { only.Close() })
		conn, err := o.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	})
}

func TestCallOutlastsItsContextOnlyAfterARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(limitedServer)
		o := poolOf(t, 3, server)
		wantGrace := func(when string, timeout, want time.Duration) {
			t.Helper()
			caller, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			ctx, end := o.Begin(caller)
			defer end()
			<-caller.Done()
			if want > 0 && ctx.Err() != nil {
				t.Errorf("%s, the call has the error %v before its end", when, ctx.Err())
			}
			<-ctx.Done()
			deadline, _ := ctx.Deadline()
			if late := time.Since(deadline); late != want || ctx.Err() != context.DeadlineExceeded {
				t.Errorf("%s, the call ends %v after its deadline with %v, want %v", when, late, ctx.Err(), want)
			}
		}
		wantGrace("at first", time.Second, 0)

		server.full.Store(true)
		o.Conn(t.Context())
		wantGrace("after a refusal", time.Second, MinSilence)
		wantGrace("if it is late already", 0, 0)
		time.Sleep(fullFor)
		wantGrace("long after a refusal", time.Second, 0)
	})
}

func TestRefusalIsWorthARetryIfThePoolHasConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(limitedServer)
		o := poolOf(t, 3, server)
		conn := connect(t, o, time.Second)
		server.full.Store(true)
		if _, err := o.Conn(t.Context()); !fault.Of(err).Retryable() || !errors.Is(err, errFull) {
			t.Errorf("beside a connection that is in use: %v", err)
		}

		Discard(conn)
		if _, err := o.Conn(t.Context()); fault.Of(err).Retryable() || !errors.Is(err, errFull) {
			t.Errorf("without a connection: %v", err)
		}
	})
}

// deniedServer is a model of a database whose password has been changed.
type deniedServer struct {
	slowServer
	changed bool
}

func (s *deniedServer) Connect(context.Context) (sqldriver.Conn, error) {
	if s.changed {
		return nil, &pgconn.PgError{Code: "28P01"}
	}
	return s.slowServer, nil
}

func TestRefusedLoginIsNotWorthARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(deniedServer)
		o := poolOf(t, 3, server)
		defer connect(t, o, time.Second).Close()
		server.changed = true
		if _, err := o.Conn(t.Context()); err == nil || fault.Of(err).Retryable() {
			t.Errorf("beside a connection that is in use: %v", err)
		}
	})
}

func TestCallsWaitForARenewalOnlyAfterARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(limitedServer)
		o := poolOf(t, 3, server)
		wait := func() time.Duration {
			began := time.Now()
			if err := o.AwaitRenewals(t.Context(), func() bool { return time.Since(began) < time.Second }); err != nil {
				t.Error(err)
			}
			return time.Since(began)
		}

		before := wait()
		server.full.Store(true)
		o.Conn(t.Context())
		if after := wait(); before != 0 || after != time.Second {
			t.Errorf("a call waits for %v before a refusal, and for %v after it", before, after)
		}
	})
}
