package records_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// tryAfterThrottle calls TryLock on a server that throttles the first request with a verb.
func tryAfterThrottle(t *testing.T, throttled string, response records.ThrottledError) {
	for range 20 { // The pauses are random.
		synctest.Test(t, func(t *testing.T) {
			s := distant(newMemory(), 30*time.Millisecond)
			next := s.intercept
			var at time.Time
			s.intercept = func(ctx context.Context, verb string, send func() error) error {
				if at.IsZero() && verb == throttled {
					at, response.Err = time.Now(), errors.New("slow down")
					return &response
				}
				if !at.IsZero() && time.Since(at) < response.RetryAfter {
					t.Errorf("a %s ignored Retry-After", verb)
				}
				return next(ctx, verb, send)
			}
			l, err := process(t, s, records.Options{}).Mutex("x").TryLock(t.Context())
			if err != nil {
				t.Fatalf("after a throttled %s (%+v): %v", throttled, response, err)
			}
			l.Unlock()
		})
	}
}

func TestTryLockRetriesAThrottledRequest(t *testing.T) {
	tryAfterThrottle(t, "get", records.ThrottledError{})
	tryAfterThrottle(t, "put", records.ThrottledError{})
	tryAfterThrottle(t, "put", records.ThrottledError{Unknown: true})
}

func TestTryLockWaitsForRetryAfter(t *testing.T) {
	tryAfterThrottle(t, "get", records.ThrottledError{RetryAfter: time.Second})
	tryAfterThrottle(t, "put", records.ThrottledError{RetryAfter: time.Second})
	tryAfterThrottle(t, "put", records.ThrottledError{RetryAfter: time.Second, Unknown: true})
}
