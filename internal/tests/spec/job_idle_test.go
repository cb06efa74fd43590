package spec

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// These tests are about the polls of a node between two ticks.

// addLogging is add for a node that counts its warnings about a backend that fails.
func (f *fleet) addLogging() (*jobNode, *atomic.Int32) {
	var warnings atomic.Int32
	n := f.add(pawl.Options{})
	n.locks = n.locks.With(pawl.Options{Logger: loggerOf(func(record string) {
		if strings.Contains(record, "keeps failing") {
			warnings.Add(1)
		}
	})})
	return n, &warnings
}

func (n *jobNode) hasReturned() bool {
	synctest.Wait()
	select {
	case <-n.done:
		return true
	default:
		return false
	}
}

// wantNoLockRequest checks that n requests no lock until a time after the epoch.
func (f *fleet) wantNoLockRequest(n *jobNode, until string) {
	f.t.Helper()
	before := n.Calls("Try")
	f.until(until)
	want(f.t, "requests for locks until "+until, n.Calls("Try")-before, 0)
}

func TestNodeReturnsAtOnceIfAnotherHasRunTheLastTick(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.startOn(plan.Single(f.at(1)), succeed)
		f.until("1h1s")
		n := f.startOn(plan.Single(f.at(1)), failJob)
		want(t, "it has returned", n.hasReturned(), true)
	})
}

func TestCloseEndsTheWaitForARetryOfTheLastTick(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.add(pawl.Options{})
		n.plan = plan.Single(f.at(1))
		n.run(pawl.ScheduleOptions{Retries: 1, RetryDelay: time.Minute}, failJob)
		f.until("1h1s")
		want(t, "it has returned before Close", n.hasReturned(), false)
		wantIs(t, n.locks.Close(), nil)
		f.until("1h1m1s")
		want(t, "it has returned", n.hasReturned(), true)
	})
}

func TestNodeOfAClosedClientStopsPolling(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.start(pawl.ScheduleOptions{Retries: 1, RetryDelay: time.Minute}, failJob)
		f.until("1s")
		wantIs(t, n.locks.Close(), nil)
		f.until("1m1s")
		reads := n.reads.Load()
		f.until("4m")
		want(t, "further reads", n.reads.Load()-reads, int64(0))
	})
}

// The node has found the tick recorded, and would poll after 20 s.
func TestNodeDoesNotPollWhenItsNextTickIsDue(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		every10s := plan.Every(10 * time.Second)
		wantIs(t, byRunTick(f.observer.ScheduleOn("job", every10s), f.epoch, nothing), nil)
		n := f.startOn(every10s, succeed)
		var tooLate atomic.Int32
		n.onHistory(func(ctx context.Context) error {
			if deadline, _ := ctx.Deadline(); !deadline.After(time.Now()) {
				tooLate.Add(1)
			}
			return nil
		})
		wantIs(t, byRunTick(f.observer.ScheduleOn("job", every10s), f.epoch.Add(10*time.Second), nothing), nil)
		f.until("25s")
		want(t, "requests without time for a response", tooLate.Load(), int32(0))
	})
}

func TestPollThatTheNextTickEndsIsNoFailure(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n, warnings := f.addLogging()
		fn, calls := inTurn(failJob, succeed)
		n.run(pawl.ScheduleOptions{Retries: 1, RetryDelay: time.Hour - time.Second}, fn)
		f.until("59m58s")
		n.onHistory(func(context.Context) error {
			if wait := time.Until(f.at(1)); wait > 0 {
				time.Sleep(wait)
				return context.DeadlineExceeded
			}
			return nil
		})
		f.until("61m")
		wantCalls(t, calls, 2)
		want(t, "warnings", warnings.Load(), int32(0))
	})
}

// The retry is due after a minute, and the read fails until 10 s later.
func TestPollWhoseReadFailsIsLoggedAndRepeated(t *testing.T) {
	for _, entry := range []string{"history", "pause"} {
		t.Run(entry, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				n, warnings := f.addLogging()
				fn, calls := inTurn(failJob, succeed)
				n.run(pawl.ScheduleOptions{Retries: 1, RetryDelay: time.Minute}, fn)
				f.until("59s")
				if entry == "pause" {
					n.pauseErr.Store(&errBroken)
				} else {
					n.onHistory(failWith(errBroken))
				}
				f.wantNoLockRequest(n, "70s")
				want(t, "warnings", warnings.Load(), int32(1))

				n.pauseErr.Store(nil)
				n.onHistory(failWith(nil))
				f.until("91s")
				wantCalls(t, calls, 2)
			})
		})
	}
}

// A poll that finds new actions reads the history a second time.
func TestRequestIsServedAlthoughTheSecondReadOfTheHistoryFails(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := inTurn(failJob, succeed)
		n := f.startOn(nil, fn)
		f.until("1m1s")
		var reads atomic.Int32
		n.onHistory(func(context.Context) error {
			if reads.Add(1) == 2 {
				return errBroken
			}
			return nil
		})
		wantIs(t, f.rerun(0, 1), nil)
		f.until("1m15s")
		wantCalls(t, calls, 2)
	})
}

func TestNodeRequestsNoLockBeforeItsRetryIsDue(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := inTurn(failJob, succeed)
		n := f.start(pawl.ScheduleOptions{Retries: 1, RetryDelay: 10 * time.Minute}, fn)
		f.until("1s")
		f.wantNoLockRequest(n, "9m59s") // It polls once, as a check.
		f.until("10m")
		wantCalls(t, calls, 2)
	})
}

func TestNodeRequestsNoLockForARerunWhileAnotherNodeRuns(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		for _, offset := range []string{"0h", "1h"} {
			f.until(offset)
			wantIs(t, f.call(pawl.ScheduleOptions{}, 0, failJob), errNoPaper)
		}
		fn, calls := counted(succeed)
		n := f.startOn(nil, fn)
		f.until("1h1m1s")
		f.rerunAll()
		go f.call(pawl.ScheduleOptions{}, 0, workFor(2*time.Minute))
		f.wantNoLockRequest(n, "1h3m")
		f.until("1h4m")
		wantCalls(t, calls, 1)
	})
}

// The record of the first rerun exists before the history shows that run.
func TestNodeServesALaterRerunOfATickWhoseRerunItHasFoundRecorded(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := inTurn(failJob, succeed)
		f.startOn(nil, fn)
		wantIs(t, f.backend.PutResult(t.Context(), jobname.OfClaim("job", f.epoch, 2), []byte(`"2000-01-01T01:00:00Z"`), day), nil)
		wantIs(t, f.rerun(0, 1), nil)
		f.until("1m")
		wantCalls(t, calls, 1)

		f.rewriteHistory(func(h *history.History) {
			run := *h.Last
			run.Attempt, run.Rerun, run.Hold, run.Started = 2, 2, "other", time.Now()
			h.SetLast(run)
			h.Remember(plan.Every(time.Hour), time.Now())
		})
		wantIs(t, f.rerun(0, 2), nil)
		f.until("2m")
		wantCalls(t, calls, 2)
	})
}

func TestOnlyAFailureOfAPlannedPollIsLogged(t *testing.T) {
	for situation, arrange := range map[string]func(*fleet, *jobNode){
		"a check fails": func(_ *fleet, n *jobNode) { n.onHistory(failWith(errBroken)) },
		"a poll finds the mutex held": func(f *fleet, _ *jobNode) {
			_, err := f.observer.Mutex("job").Lock(f.t.Context())
			wantIs(f.t, err, nil)
			wantIs(f.t, f.rerun(0, 1), nil)
		},
	} {
		t.Run(situation, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				n, warnings := f.addLogging()
				n.run(pawl.ScheduleOptions{}, failJob)
				f.until("1m")
				arrange(f, n)
				reads := n.reads.Load()
				f.until("6m")
				want(t, "it has polled", n.reads.Load() > reads, true)
				want(t, "warnings", warnings.Load(), int32(0))
			})
		})
	}
}

// The node has stored the history at its start, and must read it again to see that run.
func TestNodeTakesOverATickThatAnotherStartsJustAfterItWasMissed(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.until("1s")
		fn, calls := counted(succeed)
		f.start(pawl.ScheduleOptions{SkipMissed: true}, fn)
		f.until("3s")
		wantIs(t, f.call(pawl.ScheduleOptions{}, 0, die), pawl.ErrLost)
		f.until("2m")
		wantCalls(t, calls, 1)
	})
}
