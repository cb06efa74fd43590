package server

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

func TestRefusalsAreClassified(t *testing.T) {
	const migrating = "ERR Unable to execute command 'del' in script because undeclared keys were accessed during " +
		"rehashing of the slot"
	for text, want := range map[string]error{
		migrating: driver.ErrNotDone,
		"ERR script tried accessing undeclared key":                                     driver.ErrInvalid,
		"OOM command not allowed when used memory > 'maxmemory'.":                       driver.ErrNotDone,
		"@user_script: 12: -OOM command not allowed when used memory > 'maxmemory'.":    driver.ErrNotDone,
		"ERR Error running script (call to f_1): @user_script:1: -READONLY You can't":   driver.ErrNotDone,
		"ERR max number of clients reached":                                             driver.ErrNotDone,
		"ERR Protocol error: unauthenticated multibulk length":                          driver.ErrDenied,
		"ERR SELECT is not allowed in cluster mode":                                     driver.ErrInvalid,
		"ERR Cluster mode is not enabled":                                               driver.ErrInvalid,
		"ERR user_script:1: pawl: the tokens of this name are used up script: 1, on @1": driver.ErrInvalid,
	} {
		if err := new(Server).translate(wire.Refusal(text)); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", text, err, want)
		}
	}
	if err := new(Server).translate(wire.Refusal("ERR upstream failure")); driver.Certain(err) {
		t.Errorf("a proxy's failure leaves the outcome unknown, got %v", err)
	}
}

// scriptedClient is a library whose commands fail with errs, one after the other. The last one repeats.
type scriptedClient struct {
	slowClient
	errs []error
}

func (c *scriptedClient) Do(context.Context, wire.Command) wire.Result {
	err := c.errs[0]
	if len(c.errs) > 1 {
		c.errs = c.errs[1:]
	}
	return wire.Result{Err: err}
}

func TestOutcomeOfARequestCoversAllItsAttempts(t *testing.T) {
	unsent := wire.Unsent{Why: errors.New("connection refused")}
	full := wire.Refusal("OOM command not allowed")
	denied := wire.Refusal("NOPERM this user has no permissions")
	for _, c := range []struct {
		name     string
		attempts []error
		want     outcome.Outcome
		resent   bool
		denied   bool
	}{
		{name: "not sent", attempts: []error{unsent}, want: outcome.IsNotApplied},
		{name: "refused", attempts: []error{full}, want: outcome.IsNotApplied},
		{name: "denied", attempts: []error{denied}, want: outcome.IsNotApplied, denied: true},
		{name: "failed in a proxy", attempts: []error{wire.Refusal("ERR upstream failure")}, want: outcome.IsUnknown},
		{name: "lost every time", attempts: []error{io.EOF}, want: outcome.IsUnknown, resent: true},
		{name: "lost, then applied", attempts: []error{io.EOF, nil}, want: outcome.IsApplied, resent: true},
		{name: "lost, then not sent", attempts: []error{io.EOF, unsent}, want: outcome.IsUnknown, resent: true},
		{name: "lost, then refused", attempts: []error{io.EOF, full}, want: outcome.IsUnknown, resent: true},
		{name: "lost, then denied", attempts: []error{io.EOF, denied}, want: outcome.IsNotApplied, resent: true, denied: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := New(&scriptedClient{errs: c.attempts}, Options{})
				defer s.Close()
				response, err := s.Do(t.Context(), Request{Args: []string{"GET"}})
				if got := outcome.Of(err); got != c.want || errors.Is(err, driver.ErrDenied) != c.denied {
					t.Errorf("VIOLATION: the outcome is %d, want %d: %v", got, c.want, err)
				}
				if response.Resent != c.resent {
					t.Errorf("VIOLATION: Resent is %t, want %t", response.Resent, c.resent)
				}
			})
		})
	}
}

// An errgroup cancels its context with the error of another goroutine, which may be any error of a driver.
func TestCauseOfACancellationSaysNothingAboutTheRequest(t *testing.T) {
	for _, cause := range []error{driver.ErrHeld, driver.ErrNotDone, driver.ErrDenied, wire.Refusal("OOM")} {
		synctest.Test(t, func(t *testing.T) {
			c := &slowClient{respond: make(chan struct{})}
			s := New(c, Options{})
			defer s.Close()
			defer close(c.respond)
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(time.Millisecond, func() { cancel(cause) })
			if _, err := s.Do(ctx, Request{Args: []string{"GET"}}); driver.Certain(err) {
				t.Errorf("VIOLATION: a request in flight counts as not applied: %v", err)
			}
		})
	}
}
