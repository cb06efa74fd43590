package driverkit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// testRunner is a Runner whose runs take a given time, unless its lifetime ends.
type testRunner struct {
	Runner
	t    *testing.T
	life *Lifetime
}

func withRunner(t *testing.T, test func(*testRunner)) {
	synctest.Test(t, func(t *testing.T) {
		r := &testRunner{t: t, life: NewLifetime(context.Background())}
		defer r.life.Wait()
		defer r.life.End()
		test(r)
	})
}

func (r *testRunner) runFor(length time.Duration) func() {
	return func() {
		select {
		case <-time.After(length):
		case <-r.life.Done():
		}
	}
}

// wantStartAfter checks that the next run can start after delay, and no earlier.
func (r *testRunner) wantStartAfter(delay time.Duration) {
	r.t.Helper()
	time.Sleep(delay - time.Nanosecond)
	synctest.Wait()
	if r.StartIfDue(r.life, 0, func() {}) {
		r.t.Errorf("a run has started before %v", delay)
	}

	time.Sleep(time.Nanosecond)
	synctest.Wait()
	if !r.StartIfDue(r.life, 0, func() {}) {
		r.t.Errorf("no run has started after %v", delay)
	}
}

func (r *testRunner) wantWait(grace, want time.Duration) {
	r.t.Helper()
	began := time.Now()
	r.Wait(grace)
	if took := time.Since(began); took != want {
		r.t.Errorf("Wait(%v) took %v, want %v", grace, took, want)
	}
}

func TestIntervalCountsFromTheStartOfARun(t *testing.T) {
	withRunner(t, func(r *testRunner) {
		r.StartIfDue(r.life, time.Minute, r.runFor(time.Second))
		r.wantStartAfter(time.Minute)
	})
}

func TestRunThatIsDueDoesNotStartBesideAnother(t *testing.T) {
	withRunner(t, func(r *testRunner) {
		r.StartIfDue(r.life, time.Second, r.runFor(time.Minute))
		r.wantStartAfter(time.Minute)
	})
}

func TestPostponeNeverMakesARunDueEarlier(t *testing.T) {
	withRunner(t, func(r *testRunner) {
		r.Postpone(time.Minute)
		r.Postpone(time.Second)
		r.wantStartAfter(time.Minute)
	})
}

func TestRunPostponesTheNextOne(t *testing.T) {
	withRunner(t, func(r *testRunner) {
		r.StartIfDue(r.life, 0, func() {
			time.Sleep(time.Second)
			r.Postpone(time.Minute)
		})
		r.wantStartAfter(time.Second + time.Minute)
	})
}

func TestStartNeedsNoRunToBeDue(t *testing.T) {
	withRunner(t, func(r *testRunner) {
		r.StartIfDue(r.life, time.Minute, r.runFor(time.Second))
		r.Start(r.life, r.runFor(2*time.Second))
		r.wantWait(time.Hour, 2*time.Second)
		r.wantStartAfter(time.Minute - 2*time.Second)
	})
}

func TestWaitEndsWithTheRunOrTheGracePeriod(t *testing.T) {
	withRunner(t, func(r *testRunner) {
		r.wantWait(time.Second, 0)
		r.StartIfDue(r.life, 0, r.runFor(3*time.Second))
		r.wantWait(time.Second, time.Second)
		r.wantWait(time.Minute, 2*time.Second)
	})
}

func TestNoRunStartsAfterTheLifetime(t *testing.T) {
	withRunner(t, func(r *testRunner) {
		r.life.End()
		run := func() { r.t.Error("a run has started") }
		r.Start(r.life, run)
		if r.StartIfDue(r.life, 0, run) {
			r.t.Error("StartIfDue reports a start")
		}
		r.wantWait(time.Second, 0)
	})
}
