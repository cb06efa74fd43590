package pawl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// This file gives a failure of the backend its class in the calls that acquire nothing: ErrUnknown if a write may have
// been applied, and otherwise ErrUnavailable. In all calls it names the cause of a timeout: a full pool, or the failure
// of an earlier request.

// operation is one exported call that is not a single acquisition, such as Inspect or Schedule.Try.
type operation struct {
	core     *core
	ctx      context.Context
	op, name string
	tooLate  bool // ctx had ended before the call, so its error says nothing about the backend
}

func (c *core) begin(ctx context.Context, op, name string) operation {
	return operation{core: c, ctx: ctx, op: op, name: name, tooLate: ctx.Err() != nil}
}

// wrap returns the error of o for err, which may be nil. The error of a write must have passed through afterWrite.
func (o operation) wrap(err error) error {
	if o.isOutage(err) {
		err = driverkit.Unavailable(err)
	}
	return wrap(o.op, o.name, o.core.namePool(err))
}

// isOutage reports whether err says that the backend has failed, and that nothing was applied.
func (o operation) isOutage(err error) bool {
	switch {
	case err == nil, o.tooLate, o.ctx.Err() == context.Canceled:
		return false
	case driverkit.IsAny(err, ErrHeld, ErrNotHeld, driverkit.ErrUnreadable): // the backend has responded
		return false
	}
	return !driverkit.Permanent(err) && !errors.Is(err, ErrUnknown)
}

// afterWrite makes the error of a driver's write match ErrUnknown if the write may have been applied.
func afterWrite(err error) error {
	if outcome.Of(err) != outcome.IsUnknown || errors.Is(err, ErrNotHeld) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnknown, err)
}

// explainedTimeout is a timeout that names why another request has failed. It matches only what the timeout matches,
// because the two requests may have different outcomes.
type explainedTimeout struct{ timeout, reason error }

func (e *explainedTimeout) Error() string {
	return fmt.Sprintf("%v; last error: %v", e.timeout, e.reason)
}
func (e *explainedTimeout) Unwrap() error { return e.timeout }

// withReason returns err, and adds the reason of other if err is a timeout without one. Both may be nil. The last retry
// of a call often has too little time for a response, and its timeout alone would hide what the server has said.
func withReason(err, other error) error {
	if e, ok := other.(*explainedTimeout); ok {
		other = e.reason
	}
	if !isTimeout(err) || givesReason(err) || !givesReason(other) {
		return err
	}
	if e, ok := err.(*explainedTimeout); ok {
		err = e.timeout
	}
	return &explainedTimeout{timeout: err, reason: other}
}

// givesReason reports whether err says more than that a context has ended. A driver that has retried until its deadline
// puts its last failure after the timeout.
func givesReason(err error) bool {
	if isTimeout(err) {
		text := err.Error()
		return strings.Contains(text, context.DeadlineExceeded.Error()+": ") ||
			strings.Contains(text, errNoResponse.Error()+": ")
	}
	return err != nil && !errors.Is(err, context.Canceled)
}

func isTimeout(err error) bool {
	return driverkit.IsAny(err, context.DeadlineExceeded, os.ErrDeadlineExceeded)
}

// fullPool returns why a request that has failed with err got no connection, or nil if the pool is not the reason. It
// may call the driver, so the caller must not hold core.mu.
func (c *core) fullPool(err error) error {
	if full, ok := errors.AsType[*driverkit.PoolError](err); ok {
		return full
	}
	if driverkit.IsAny(err, context.DeadlineExceeded, context.Canceled) {
		return driverkit.PoolExhausted(c.driver)
	}
	return nil
}

// namePool adds a full pool to the error of a call that has failed or timed out, unless that names it already.
func (c *core) namePool(err error) error {
	if !driverkit.IsAny(err, ErrUnavailable, ErrUnknown) {
		return err
	}
	full := c.fullPool(err)
	if full == nil || errors.Is(err, full) {
		return err
	}
	if e, ok := err.(*UnknownError); ok {
		return &UnknownError{Op: e.Op, Name: e.Name, FreeBy: e.FreeBy, Err: fmt.Errorf("%w: %w", e.Err, full)}
	}
	return fmt.Errorf("%w: %w", err, full)
}

// poolTimeout returns the error of a request that has timed out with err before it got a connection, and will not be
// sent. Unlike errNoResponse, it does not match ErrUnknown. It returns nil if the pool is not the reason.
func (c *core) poolTimeout(err error) error {
	full := c.fullPool(err)
	if full == nil {
		return nil
	}
	return outcome.NotApplied(fmt.Errorf("%w: %w", full, context.DeadlineExceeded))
}

// blamePool returns the error of an acquisition that has failed with err. ctx is that of its wait, and last is the
// result of its last request, if it has sent one.
func (t *target) blamePool(ctx context.Context, last attemptResult, err error) error {
	tryTimedOut := errors.Is(err, ErrUnavailable) && context.Cause(ctx) == errNoResponse
	if tryTimedOut && last != unknown {
		if full := t.client.poolTimeout(err); full != nil {
			return wrap("lock", t.name, driverkit.Unavailable(full))
		}
	}
	return t.client.namePool(err)
}
