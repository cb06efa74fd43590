package pawl

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/client/lockerr"
)

// A request ends with its caller or its timeout, and has the caller's values but never its cause. So has a context
// that a driver derives from it.
func TestContextOfARequest(t *testing.T) {
	type key struct{}
	const timeout, never = 5 * time.Second, time.Hour
	for _, row := range []struct {
		name               string
		cancelAt, deadline time.Duration // of the caller
		endsAt             time.Duration
		err, cause         error
	}{
		{"cancelled before", 0, never, 0, context.Canceled, context.Canceled},
		{"cancelled meanwhile", time.Second, never, time.Second, context.Canceled, context.Canceled},
		{"earlier deadline", never, time.Second, time.Second, context.DeadlineExceeded, context.DeadlineExceeded},
		{"later deadline", never, timeout + 1, timeout, context.DeadlineExceeded, errNoResponse},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := New(&nullDriver{ignoreContext})
				defer c.Close()
				began := time.Now()
				caller, stop := context.WithTimeoutCause(context.WithValue(t.Context(), key{}, 1), row.deadline, ErrHeld)
				defer stop()
				caller, cancel := context.WithCancelCause(caller)
				defer time.AfterFunc(row.cancelAt, func() { cancel(ErrHeld) }).Stop()
				synctest.Wait()

				request, end := c.withTimeout(lockerr.WithoutCause(caller), timeout)
				defer end()
				if row.cancelAt == 0 && request.Err() == nil {
					t.Error("a request may be sent for a caller that has left")
				}
				derived, stop := context.WithCancel(request)
				defer stop()
				for _, ctx := range []context.Context{request, derived} {
					<-ctx.Done()
					if took := time.Since(began); took != row.endsAt {
						t.Errorf("it ended after %v, want %v", took, row.endsAt)
					}
					if err, cause := ctx.Err(), context.Cause(ctx); err != row.err || cause != row.cause {
						t.Errorf("it ended with %q and the cause %q, want %q and %q", err, cause, row.err, row.cause)
					}
					if at, _ := ctx.Deadline(); at.Sub(began) != min(timeout, row.deadline) {
						t.Errorf("its deadline is after %v", at.Sub(began))
					}
					if ctx.Value(key{}) != 1 {
						t.Error("it lacks the caller's value")
					}
				}
			})
		})
	}
}
