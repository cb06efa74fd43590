package records

import (
	"errors"
	"slices"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// A request that observes may find the name in use as another kind, or as a semaphore that is too small, by holds whose
// timestamps have expired. It may not end them by the clock, and an error would be repeated by every new process. So it
// waits until they are renewed or have been observed to expire. Its entry in the queue has no kind, fits only a name
// without holds, and makes Inspect show the holds.

func hasNoKind(w state.Waiter) bool { return w.Kind == 0 }

// try is [state.Record.Try], except that expired holds cause a wait in place of a mismatch.
func (p *place) try(v *view, r *state.Record, span int) (state.Hold, error) {
	if len(r.Holds) == 0 { // Their wait is over. They must not keep the name in use as its former kind.
		r.Queue = slices.DeleteFunc(r.Queue, hasNoKind)
	}
	queue := slices.Clone(r.Queue)
	h, err := r.Try(v.step(), p.req, span, p.grace())
	if !p.req.Wait || !errors.Is(err, driver.ErrMismatch) || !v.isAbandoned(r) {
		return h, err
	}
	r.Queue = queue
	if r.Position(p.req.ID) < 0 {
		r.Queue = append(r.Queue, state.Waiter{ID: p.req.ID, Permits: 1, Grace: p.grace().Microseconds()})
	}
	by := r.Holds[0].Describe(v.step().Moment, p.req.Name)
	return state.Hold{}, &driver.HeldError{By: by, Remaining: by.Remaining, Ahead: r.Position(p.req.ID)}
}

// isAbandoned reports whether r is in use only by holds whose timestamps have expired.
func (v *view) isAbandoned(r *state.Record) bool {
	for _, h := range r.Holds {
		if v.end(holdTimer, h.ID, v.doc.hold(h.ID).Timer) > v.now {
			return false
		}
	}
	return len(r.Holds) > 0 && !slices.ContainsFunc(r.Queue, func(w state.Waiter) bool { return !hasNoKind(w) })
}
