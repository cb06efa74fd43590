package spec

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// call is RunTick for the latest tick, in a new process.
func (f *fleet) call(o pawl.ScheduleOptions, wait time.Duration, fn jobFunc) error {
	n := f.addIdle()
	return n.locks.Schedule("job", time.Hour).With(o).RunTick(f.t.Context(), time.Now().Truncate(time.Hour), wait,
		func(ctx context.Context) error { return fn(ctx, n) })
}

// wantRefusal checks that a call does not run the job, for the given reason.
func (f *fleet) wantRefusal(o pawl.ScheduleOptions, wait time.Duration, reason string) {
	f.t.Helper()
	wantTickError(f.t, f.call(o, wait, func(context.Context, *jobNode) error {
		return errors.New("VIOLATION: the function was called")
	}), reason)
}

func wantTickError(t *testing.T, err error, reason string) {
	t.Helper()
	t.Log(err)
	if e, ok := errors.AsType[*pawl.TickError](err); !ok || e.Reason != reason || !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("%sgot %v, want a TickError with the reason %q", testkit.ViolationIf(err == nil), err, reason)
	}
}

func TestRunTickRetriesRerunsAndPauses(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{Retries: 1}
		wantIs(t, f.call(o, 0, failJob), errNoPaper)
		f.wantRefusal(pawl.ScheduleOptions{}, time.Minute, "failed")
		wantIs(t, f.call(o, 0, failJob), errNoPaper)
		f.wantRefusal(o, 0, "failed")
		wantIs(t, f.rerun(0, 2), nil)
		wantIs(t, f.call(o, 0, succeed), nil)
		f.wantRefusal(o, 0, "succeeded")
		want(t, "external", f.job().External, true)
		f.pause()
		f.until("61m")
		f.wantRefusal(o, 0, "paused")
		f.resume()
		f.wantRefusal(o, 0, "paused")
		f.wantRecent("1 to 1: the job was paused, 0#3 succeeded, 0#2 failed, 0#1 failed")
		wantIs(t, f.observer.DeleteJob(t.Context(), "job"), nil)
		f.wantRefusal(o, 0, "unknown")
	})
}

func TestRunTickAwaitsAnotherNode(t *testing.T) {
	for reason, fn := range map[string]jobFunc{"succeeded": workFor(time.Minute), "failed": stuckFor(time.Minute)} {
		withFleet(t, func(t *testing.T, f *fleet) {
			o := pawl.ScheduleOptions{Retries: 1}
			n := f.start(pawl.ScheduleOptions{}, fn)
			f.until("1s")
			n.onHistory(func(context.Context) error { time.Sleep(1400 * time.Millisecond); return nil })
			f.wantRefusal(o, 0, "running")
			f.wantRefusal(o, time.Second, "running")
			want(t, "time", time.Since(f.epoch), 2*time.Second)
			f.wantRefusal(o, time.Hour, reason)
		})
	}
}

func TestRunTickTakesOverWithinItsAttempts(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{}
		f.start(o, die)
		f.until("1s")
		wantIs(t, f.call(o, time.Minute, die), pawl.ErrLost)
		f.wantRefusal(o, time.Minute, "failed")
		f.wantRecent("0#2 failed, 0#1 died")
	})
}

func TestRunTickBehindAnEarlierRun(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{}
		earlier, err := f.observer.Mutex("job").Lock(t.Context())
		wantIs(t, err, nil)
		f.wantRefusal(o, time.Second, "blocked")
		f.wantHistory("next: 0")
		f.wantRefusal(pawl.ScheduleOptions{SkipMissed: true}, time.Hour, "blocked")
		f.wantRefusal(o, 0, "skipped")
		f.until("119m")
		f.wantRefusal(o, day, "skipped") // It is blocked until the next tick.
		time.AfterFunc(time.Minute, func() { earlier.Unlock() })
		wantIs(t, f.call(o, time.Hour, succeed), nil)
		f.wantHistory("last: tick 2 attempt 1 succeeded; success: tick 2 attempt 1 succeeded; next: 3")
	})
}

func TestRunTickWithBadInputAndAnOutage(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx, job := t.Context(), f.observer.Schedule("job", time.Hour)
		wantIs(t, job.RunTick(ctx, f.epoch.Add(1), 0, nothing), pawl.ErrInvalid)
		wantIs(t, job.RunTick(ctx, f.epoch, -1, nothing), pawl.ErrInvalid)
		wantIs(t, job.RunTick(ctx, f.epoch, 0, nil), pawl.ErrInvalid)
		wantTickError(t, job.RunTick(ctx, f.epoch.Add(-2*day), 0, nothing), "skipped")
		f.backend.Break(errors.New("connection refused"))
		wantIs(t, job.RunTick(ctx, f.epoch, time.Second, nothing), pawl.ErrUnavailable)
		time.AfterFunc(10*time.Second, func() { f.backend.Break(nil) })
		wantIs(t, job.RunTick(ctx, f.epoch, time.Minute, nothing), nil)
	})
}

// The record of a tick does not say which node has written it.
func TestTryDoesNotBlameAnotherNodeForItsOwnRun(t *testing.T) {
	inWorld(t, func(t *world) {
		locks, _ := t.process()
		job := locks.Schedule("job", time.Hour)
		tick := time.Now()
		turn, err := job.Try(t.Context(), tick)
		wantIs(t, err, nil)
		wantIs(t, turn.End(true), nil)

		_, err = job.Try(t.Context(), tick)
		wantIs(t, err, pawl.ErrHeld)
		wantText(t, err, "2000-01-01T00:00:00Z", "by this node or another", "nothing to do")
		want(t, "it blames another caller", strings.Contains(errText(err), "by another"), false)
	})
}
