package pawl

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/holdsonly"
	"github.com/pawl-lock/pawl/internal/client/jobname"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/client/slots"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file encodes, reads and writes the record of a tick, which is the result of its Once.

// tickResult is the result that is recorded for a tick, given the next one.
func tickResult(next time.Time) []byte { return []byte(`"` + plan.Format(next) + `"`) }

// marked returns the record of a tick with a mark.
func marked(record *storedResult, mark history.Mark) *storedResult {
	if record.value == nil { // The tick is a mutex.
		return record
	}
	return &storedResult{keep: record.keep, value: append(slices.Clone(record.value), byte(mark))}
}

// recordOf decodes the result of tickResult. A stored tick may have none, and a mutex never has one.
func recordOf(tick time.Time, result []byte) due.Record {
	record := due.Record{Tick: tick}
	if len(result) > 0 && (json.Unmarshal(result, &record.Next) != nil || record.Next.IsZero()) {
		return due.Record{} // not of a plan that has a later tick
	}
	return record
}

// lookUp reads the record of a tick.
func (s *Schedule) lookUp(ctx context.Context, tick time.Time) (result []byte, found bool, err error) {
	t := s.once(jobname.OfClaim(s.name, tick, 0))
	if err := t.check(); err != nil {
		return nil, false, err
	}
	read, cancel := context.WithTimeout(ctx, s.readTimeout())
	defer cancel()
	r, err := s.store().result(read, t.name)
	switch {
	case err == nil:
		return r.Value, true, nil
	case errors.Is(err, ErrNotHeld):
		return s.lookUpHold(ctx, t)
	case errors.Is(err, errors.ErrUnsupported):
		return s.lookUpWithoutResults(ctx, t)
	}
	return nil, false, s.store().readError(ctx, err)
}

// lookUpWithoutResults is lookUp on a backend that cannot read results. Those of pawl have no Once either, and refuse
// it without a request. Only a third-party driver with Once but no driver.ResultStore has to acquire the tick.
func (s *Schedule) lookUpWithoutResults(ctx context.Context, t *target) (result []byte, found bool, err error) {
	s.slot.Release()
	l, err := t.obtain(ctx, modeWait)
	l.abort()
	if done, ok := errors.AsType[*driver.DoneError](err); ok {
		return done.Value, true, nil
	}
	switch {
	case heldAsMutex(err):
		return nil, true, nil
	case !errors.Is(err, errors.ErrUnsupported):
		return nil, false, err
	}
	return s.lookUpHold(ctx, t)
}

// lookUpHold is lookUp for a tick without a result. It may be running, or be recorded as a mutex.
func (s *Schedule) lookUpHold(ctx context.Context, t *target) (result []byte, found bool, err error) {
	read, cancel := context.WithTimeout(ctx, s.readTimeout())
	defer cancel()
	info, err := s.client.Inspect(holdsonly.Context(read), t.name)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return nil, false, s.store().readError(ctx, err)
	}
	return nil, len(info.Holders) > 0, nil
}

// recordTick records the tick, and leaves the job's mutex as it is. If that fails, it goes on in the background, and then
// also stores run, which may be nil.
func (t *Turn) recordTick(run *history.Run) error {
	if t.abandoned {
		return t.recordErr
	}
	if run != nil && run.Outcome == history.Succeeded {
		t.record = marked(t.record, history.SuccessMark)
	}
	err := t.tickLease.end(byAbort, t.record)
	if driverkit.IsAny(err, ErrLost, ErrUnknown) && !errors.Is(err, ErrClosed) {
		t.recordedLate = t.recordLate(run)
	}
	return err
}

// recordLate keeps trying to record the tick, and meanwhile to store run in the history. Either keeps other nodes from
// repeating it.
func (t *Turn) recordLate(run *history.Run) <-chan error {
	s, claim := *t.schedule, t.schedule.once(t.tickLease.Name())
	claim.kind = t.tickLease.hold.Kind
	rec := &recorder{schedule: &s}
	if run != nil {
		rec.unstored = &history.End{Run: *run}
	}

	return s.client.recordLate(t.record.keep, func(ctx context.Context, keep time.Duration, slot *slots.Slot) error {
		s.slot = slot
		sent := time.Now()
		_, err := claim.recordIfFree(ctx, t.record.keptFor(keep))
		s.client.observe(ctx, slot, sent, err)
		if rec.unstored != nil && (err != nil || s.rules.Caller != history.ByRun) { // Otherwise the node catches up.
			rec.unstored.Recorded = err == nil
			rec.change(ctx, time.Time{}, nil, func(*history.History) {})
		}
		return err
	})
}
