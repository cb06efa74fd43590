package redlock_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

var permanentErrors = []error{driver.ErrInvalid, errors.ErrUnsupported, driver.ErrDenied}

// misconfigured makes a member reject every request for good, sooner than the others respond.
func misconfigured(err error) func(*wire) {
	return func(w *wire) {
		w.delay = 0
		w.Break(fmt.Errorf("a wrong setting: %w", err))
	}
}

func TestMisconfiguredMinorityIsOutvoted(t *testing.T) {
	for _, permanent := range permanentErrors {
		bubble(t, func(t *testing.T) {
			q := backends(3)
			c, wires := q.client(t, equidistant)
			wires[0].set(misconfigured(permanent))
			l := mustLock(t, c)
			other, wires := q.client(t, equidistant)
			wires[0].set(misconfigured(permanent))
			wantIs(t, "a second client", tryMutex(t.Context(), other, 0), driver.ErrHeld)
			if err := l.Unlock(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRejectionIsPermanentOnlyIfNoQuorumIsLeft(t *testing.T) {
	for _, permanent := range permanentErrors {
		bubble(t, func(t *testing.T) {
			d, wires := backends(3).process(t, nil)
			wires[0].set(misconfigured(permanent))
			wires[1].set(refusing)
			_, _, _, err := try(t, d, request())
			if err == nil || task.Permanent(err) {
				t.Errorf("one member rejects and one is down: got %v, want an error that is retried", err)
			}
			wantSays(t, err, "member 1: ", "a wrong setting")
			wires[1].set(misconfigured(driver.ErrDenied))
			_, _, _, err = try(t, d, request())
			wantIs(t, "two members reject", err, permanent)
		})
	}
}
