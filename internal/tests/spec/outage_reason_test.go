package spec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// The last retry of a call often has too little time for a response. Its timeout must not hide what the server has said.

const serverReason = "the database does not exist"

var (
	refusedWithReason = fault{Never: true, Err: fmt.Errorf("%s (%w)", serverReason, driver.ErrNotDone)}
	unanswered        = fault{Never: true, Hang: true}
)

func TestTimeoutNamesTheLastReasonOfTheServer(t *testing.T) {
	lock := func(t *world, k pawl.Locker) error { return k.Do(t.Context(), nothing) }
	ofLock := []error{pawl.ErrUnavailable, pawl.ErrUnknown, context.DeadlineExceeded}
	for name, c := range map[string]struct {
		refused, silent string // the method that is refused at first, and the one that gets no response
		call            func(*world, pawl.Locker) error
		matches         []error
	}{
		"Lock":              {"Try", "Try", lock, ofLock},
		"cleanup of a Lock": {"Leave", "Try", lock, ofLock},
		"TryLock": {"Try", "Try", func(t *world, k pawl.Locker) error {
			_, err := k.TryLock(t.Context())
			return err
		}, ofLock},
		"Unlock": {"Release", "Release", func(t *world, k pawl.Locker) error {
			return t.must(k).Unlock()
		}, []error{pawl.ErrUnknown, context.DeadlineExceeded}},
		"renewal": {"Renew", "Renew", func(t *world, k pawl.Locker) error {
			return k.Do(t.Context(), sleepFor(time.Hour))
		}, []error{pawl.ErrLost, context.DeadlineExceeded}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				client, wire := t.process()
				defer wire.heal()
				wire.next(c.refused, refusedWithReason, refusedWithReason)
				wire.all(c.silent, unanswered)
				err := c.call(t, client.Mutex("x"))
				want(t, fmt.Sprintf("reasons in %q", err), strings.Count(errText(err), serverReason), 1)
				wantIs(t, err, c.matches...)
				if name != "TryLock" { // Its own timeout is joined with the error of the outage.
					want(t, "an unknown outcome matches ErrNotDone", errors.Is(err, driver.ErrNotDone), false)
				}
			})
		})
	}
}

// The next tick is due before the first tries have ended, so the wait that follows them ends at once.
func TestFrequentJobLogsTheReasonOfTheServer(t *testing.T) {
	inWorld(t, func(t *world) {
		var log strings.Builder
		client, wire := t.process(pawl.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		wire.all("Try", refusedWithReason)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		client.Schedule("job", 400*time.Millisecond).Run(ctx, nothing)
		client.Close()
		if !strings.Contains(log.String(), serverReason) {
			t.Errorf("the log lacks the reason: %s", &log)
		}
	})
}

// A driver may retry a refusal itself until its context ends. It then returns the refusal, alone or after the timeout.
func TestTimeoutNamesTheReasonThatADriverHasRetried(t *testing.T) {
	for _, alone := range []bool{true, false} {
		for _, wait := range []time.Duration{time.Second, time.Hour} { // shorter and longer than a request
			inWorld(t, func(t *world) {
				client := pawl.New(testkit.WithFault(t.store.Share(), func(ctx context.Context, call testkit.Call) error {
					if call.Method != "Try" {
						return call.Send(ctx)
					}
					<-ctx.Done()
					if alone {
						return refusedWithReason.Err
					}
					return fmt.Errorf("%w: %w", context.Cause(ctx), refusedWithReason.Err)
				}))
				defer client.Close()
				err := client.With(pawl.Options{Wait: wait}).Mutex("x").Do(t.Context(), nothing)
				wantText(t, err, serverReason)
				wantIs(t, err, pawl.ErrUnavailable)
			})
		}
	}
}

func TestTimeoutWithAReasonKeepsIt(t *testing.T) {
	inWorld(t, func(t *world) {
		client, wire := t.process()
		wire.next("Try", refusedWithReason)
		wire.all("Try", fault{Never: true, Err: fmt.Errorf("%w: the row is locked", context.DeadlineExceeded)})
		text := errText(client.Mutex("x").Do(t.Context(), nothing))
		if strings.Count(text, "the row is locked") != 1 || strings.Contains(text, serverReason) {
			t.Errorf("want only the latest reason, got: %s", text)
		}
	})
}
