package pawl

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/holdsonly"
	"github.com/pawl-lock/pawl/internal/client/jobname"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// This file encodes and reads the record of a tick, which is the result of its Once.

// tickResult is the result that is recorded for a tick, given the next one.
func tickResult(next time.Time) []byte { return []byte(`"` + plan.Format(next) + `"`) }

// skipMark ends the record of a tick that was not run. It is white space, so the record is still the JSON of a time.
const skipMark = ' '

// asSkipped returns the record of a tick with the skipMark.
func asSkipped(record *storedResult) *storedResult {
	if record.value == nil { // The tick is a mutex.
		return record
	}
	return &storedResult{keep: record.keep, value: append(slices.Clone(record.value), skipMark)}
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
