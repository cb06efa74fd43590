package idempotency

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// withLateStatus returns h inside a model of echo: the first run does work, and its status is written to the handler's
// ResponseWriter after all middleware has returned or panicked. test/libraries/idempotency has the real echo.
func (s *service) withLateStatus(h http.Handler, work func(), status func() int) http.Handler {
	var inner http.ResponseWriter
	s.handle = firstRun(func(w http.ResponseWriter, _ *http.Request) {
		inner = w
		work()
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			recover()
			http.Error(inner, "late", status())
		}()
		h.ServeHTTP(w, r)
	})
}

func TestLateStatus(t *testing.T) {
	for name, c := range map[string]struct {
		work         func()
		status       int
		first, retry string
	}{
		"of a failure":    {func() {}, 500, "500 late", "replay 500 problem"},
		"of a refusal":    {func() {}, 402, "402 late", "replay 402 problem"},
		"of a conflict":   {func() {}, 409, "409 late", "201 charge 2"},
		"of a success":    {func() {}, 200, "200 late", "replay 200"},
		"after a panic":   {func() { panic("failed") }, 500, "500 late", "replay " + outcomeUnknown},
		"after a timeout": {func() { time.Sleep(2 * time.Minute) }, 500, outcomeUnknown, "replay " + outcomeUnknown},
	} {
		inFakeTime(t, name, func(t *testing.T, s *service) {
			s.want(s.withLateStatus(s.replica(), c.work, func() int { return c.status }), post(), c.first)
			s.want(s.replica(), post(), c.retry)
		})
	}
	for _, status := range []int{409, 500} {
		inFakeTime(t, fmt.Sprint(status, " leaves the record of another run"), func(t *testing.T, s *service) {
			s.opts.Window = time.Second
			s.want(s.withLateStatus(s.replica(), func() {}, func() int {
				time.Sleep(2 * time.Second)
				s.handle = func(http.ResponseWriter, *http.Request, int) {}
				s.want(s.replica(), post(), "200")
				return status
			}), post(), fmt.Sprint(status, " late"))
			s.want(s.replica(), post(), "replay 200")
			s.wantRuns(2)
		})
	}
	inFakeTime(t, "is sent and logged if it cannot be recorded", func(t *testing.T, s *service) {
		h := s.replica()
		s.want(s.withLateStatus(h, func() {}, func() int {
			h.locks.Close()
			return 500
		}), post(), "500 late")
		s.wantLog("a retry may get 200")
	})
}

// failingResults reads results with fail. A retry gets its record without such a read, but not its late status.
type failingResults struct {
	*memlock.Driver
	fail func(context.Context) error
}

func (d failingResults) Result(ctx context.Context, _ string) (driver.Result, error) {
	return driver.Result{}, d.fail(ctx)
}

func TestRetryIsRefusedWhileItsLateStatusCannotBeRead(t *testing.T) {
	for name, fail := range map[string]func(context.Context) error{
		"an error": func(context.Context) error { return errors.New("connection reset") },
		"no response": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		inFakeTime(t, name, func(t *testing.T, s *service) {
			s.want(s.withLateStatus(s.replica(), func() {}, func() int { return 402 }), post(), "402 late")
			s.want(s.replicaOn(failingResults{s.backend.Share(), fail}), post(), "503 problem")
			s.want(s.replica(), post(), "replay 402 problem")
			s.wantRuns(1)
		})
	}
}

func TestOuterLease(t *testing.T) {
	lock := func(t *testing.T, s *service, name string, maxHold time.Duration) *pawl.Lease {
		lease, err := s.replica().locks.With(pawl.Options{MaxHold: maxHold}).Mutex(name).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return lease
	}
	for name, disconnect := range map[string]time.Duration{"": time.Hour, " after a disconnect": time.Second} {
		inFakeTime(t, "cancels the handler when it is lost"+name, func(t *testing.T, s *service) {
			s.handle = firstRun(func(_ http.ResponseWriter, r *http.Request) {
				next := lock(t, s, "account", 0)
				defer next.Unlock()
				if cause := context.Cause(r.Context()); !errors.Is(cause, pawl.ErrLost) {
					t.Errorf("VIOLATION: another process has the outer lock, and the handler's context says %v", cause)
				}
			})
			ctx, cancel := context.WithTimeout(t.Context(), disconnect)
			defer cancel()
			ctx = lock(t, s, "account", 5*time.Second).Context(ctx)
			ctx = lock(t, s, "cart", 0).Context(ctx)
			s.want(s.replica(), post().WithContext(ctx), outcomeUnknown)
			s.want(s.replica(), post(), "replay "+outcomeUnknown)
		})
	}
	inFakeTime(t, "is ignored if the request does not depend on it", func(t *testing.T, s *service) {
		lease := lock(t, s, "account", 0)
		ctx := context.WithoutCancel(lease.Context(t.Context()))
		lease.Unlock()
		s.want(s.replica(), post().WithContext(ctx), "201 charge 1")
	})
}
