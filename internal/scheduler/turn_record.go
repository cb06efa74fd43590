package scheduler

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/slots"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file encodes and writes the record of a tick, which is the result of its Once.

// tickResult is the result that is recorded for a tick, given the next one.
func tickResult(next time.Time) []byte { return []byte(`"` + plan.Format(next) + `"`) }

// marked returns the record of a tick with a mark.
func marked(record *Record, mark history.Mark) *Record {
	if record.Value == nil { // The tick is a mutex.
		return record
	}
	return &Record{Keep: record.Keep, Value: append(slices.Clone(record.Value), byte(mark))}
}

// recordOf decodes the result of tickResult. A stored tick may have none, and a mutex never has one.
func recordOf(tick time.Time, result []byte) due.Record {
	record := due.Record{Tick: tick}
	if len(result) > 0 && (json.Unmarshal(result, &record.Next) != nil || record.Next.IsZero()) {
		return due.Record{} // not of a plan that has a later tick
	}
	return record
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
	err := t.tickLease.Release(t.record)
	if driverkit.IsAny(err, lockerr.ErrLost, lockerr.ErrUnknown) && !errors.Is(err, driver.ErrClosed) {
		t.recordedLate = t.recordLate(run)
	}
	return err
}

// recordLate keeps trying to record the tick, and meanwhile to store run in the history. Either keeps other nodes from
// repeating it.
func (t *Turn) recordLate(run *history.Run) <-chan error {
	var rec *recorder // The call goes on using its own.
	if run != nil {
		rec = t.recorder.forLateRun(*run)
	}

	return t.client.Takeovers.RecordLate(t.record.Keep, func(ctx context.Context, keep time.Duration, slot *slots.Slot) error {
		sent := time.Now()
		err := t.tickLease.RecordIfFree(ctx, &Record{Keep: keep, Value: t.record.Value})
		t.client.Takeovers.Observe(ctx, slot, sent, err)
		if rec != nil && (err != nil || t.rules.Caller != history.ByRun) { // Otherwise the node catches up.
			rec.storeLateRun(ctx, slot, err)
		}
		return err
	})
}
