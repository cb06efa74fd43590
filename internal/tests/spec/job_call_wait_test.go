package spec

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// These tests are about a call of RunTick that waits, and about what it returns afterwards.

func TestCallReturnsTheErrorOfItsFunctionUnchanged(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		want(t, "the error", f.call(pawl.ScheduleOptions{}, 0, failJob), errNoPaper)
	})
}

func TestCallThatLosesItsMutexReportsThatOnce(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		err := f.call(pawl.ScheduleOptions{}, 0, func(ctx context.Context, _ *jobNode) error {
			f.backend.Expire("job")
			<-ctx.Done()
			return nil
		})
		wantIs(t, err, pawl.ErrLost)
		want(t, "losses in: "+errText(err), strings.Count(errText(err), ": lost: "), 1)
	})
}

func TestCallThatLosesALockBeforeItsRunDoesNotStartAgain(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.addIdle()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		n.onHistory(func(context.Context) error {
			if info, _ := f.observer.Inspect(t.Context(), "job"); len(info.Holders) > 0 {
				cancel()
			}
			return nil
		})
		waits := 0
		locks := n.locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
			if e.Op == pawl.Waiting {
				waits++
			}
		}})
		wantIs(t, locks.Schedule("job", time.Hour).RunTick(ctx, f.epoch, 0, nothing), context.Canceled)
		synctest.Wait()
		want(t, "acquisitions", waits, 2)
	})
}

// The cause of a context can match any error.
func TestCancelledCallReadsNothingToExplainItsCause(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx, cancel := context.WithCancelCause(t.Context())
		locks := f.clientWith(func(ctx context.Context, c testkit.Call) error {
			if c.Method == "Try" {
				cancel(fmt.Errorf("another lock: %w", pawl.ErrHeld))
			}
			return c.Send(ctx)
		})
		err := locks.Schedule("job", time.Hour).RunTick(ctx, f.epoch, time.Minute, nothing)
		wantIs(t, err, context.Cause(ctx))
		wantText(t, err, jobname.OfClaim("job", f.epoch, 0))
	})
}

func TestCancelledCallKeepsTheErrorOfItsLastTry(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(fmt.Errorf("another backend: %w", pawl.ErrUnavailable)) })
		locks := f.clientWith(func(ctx context.Context, c testkit.Call) error {
			if c.Method == "Try" {
				return hangs(ctx)
			}
			return c.Send(ctx)
		})
		err := locks.Schedule("job", time.Hour).RunTick(ctx, f.epoch, time.Minute, nothing)
		wantIs(t, err, context.Cause(ctx))
		wantText(t, err, jobname.OfClaim("job", f.epoch, 0))
	})
}

func TestCallThatWasBlockedNamesTheRunThatHasSucceededSince(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		earlier, err := f.observer.Mutex("job").Lock(t.Context())
		wantIs(t, err, nil)
		job := f.observer.Schedule("job", time.Hour)
		time.AfterFunc(time.Minute, func() {
			earlier.Unlock()
			wantIs(t, byRunTick(job, f.epoch, nothing), nil)
		})

		err = f.call(pawl.ScheduleOptions{}, time.Hour, failJob)
		wantTickError(t, err, pawl.TickSucceeded)
		wantText(t, err, "has succeeded in attempt 1")
		_, namesMutex := errors.AsType[*pawl.HeldError](err)
		want(t, "it wraps the response of the mutex", namesMutex, false)
	})
}

// The history forgets the other node's start, as it does if that node stops before it calls the function.
func TestSkippedCallNamesNoRunThatHasNotStarted(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.until("59m")
		var other sync.WaitGroup
		defer other.Wait()
		first := f.addIdle()
		other.Go(func() { byRunTick(first.locks.Schedule("job", time.Hour), f.epoch, hangs) })
		f.until("59m1s")
		time.AfterFunc(2*time.Minute, func() {
			first.Break(errCertain)
			f.rewriteHistory(func(h *history.History) { *h = history.History{Version: h.Version, Caller: h.Caller} })
			f.backend.Expire("job")
			f.backend.Expire(jobname.OfClaim("job", f.epoch, 0))
		})

		err := f.call(pawl.ScheduleOptions{}, time.Hour, failJob)
		wantTickError(t, err, pawl.TickSkipped)
		if e, ok := errors.AsType[*pawl.TickError](err); ok && e.Run != nil {
			t.Errorf("it names the run %+v", e.Run)
		}
	})
}

func TestCallRunsATickThatHadNoRunAsSoonAsAnOutageEnds(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.addIdle()
		n.Break(errCertain)
		time.AfterFunc(time.Minute, func() { n.Break(nil) })
		wantIs(t, n.locks.Schedule("job", time.Hour).RunTick(t.Context(), f.epoch, time.Hour, nothing), nil)
		if late := time.Since(f.epoch) - time.Minute; late > 3*time.Second {
			t.Errorf("it has run %v after the outage", late)
		}
	})
}

func TestCallWaitsOnlyForAHoldBackThatEndsBeforeItsDeadline(t *testing.T) {
	for timeout, c := range map[time.Duration]struct {
		err  error
		took time.Duration
	}{
		19 * time.Second: {pawl.ErrUnavailable, 0},
		25 * time.Second: {nil, 20 * time.Second},
	} {
		inWorld(t, func(t *world) {
			locks, wire := t.process()
			holdBack(wire, 20*time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			start := time.Now()
			wantIs(t, locks.Schedule("job", time.Hour).RunTick(ctx, start.Truncate(time.Hour), 0, nothing), c.err)
			want(t, "the wait", time.Since(start), c.took)
		})
	}
}

func TestCallWhoseDeadlinePassesWhileItIsBlockedNamesItsJob(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		_, err := f.observer.Mutex("job").Lock(t.Context())
		wantIs(t, err, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = f.addIdle().locks.Schedule("job", time.Hour).RunTick(ctx, f.epoch, time.Minute, nothing)
		want(t, "the error", errText(err), `pawl: schedule "job": context deadline exceeded`)
	})
}

func TestCallFindsTheRerunOfItsTickClaimed(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		wantIs(t, f.call(pawl.ScheduleOptions{}, 0, failJob), errNoPaper)
		wantIs(t, f.rerun(0, 1), nil)
		go pawl.Once(t.Context(), f.observer, jobname.OfClaim("job", f.epoch, 2), day, func(ctx context.Context) (int, error) {
			return 0, hangs(ctx)
		})
		f.until("1s")
		f.wantRefusal(pawl.ScheduleOptions{}, 0, pawl.TickRunning)
	})
}

// The call has waited for the history, and not for the run, which had ended before it.
func TestCallRetriesAFailureWhoseOutcomeIsStoredLate(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		wantIs(t, f.call(pawl.ScheduleOptions{}, 0, failJob), errNoPaper)
		var failed history.Run
		f.rewriteHistory(func(h *history.History) {
			failed = *h.Last
			h.Last.Outcome, h.Last.Retryable = history.Died, false
		})
		time.AfterFunc(time.Second, func() { f.rewriteHistory(func(h *history.History) { h.Last = &failed }) })
		wantIs(t, f.call(pawl.ScheduleOptions{Retries: 1}, 0, succeed), nil)
		want(t, "it has waited", time.Since(f.epoch) >= time.Second, true)
	})
}

// useAllSlots lets eight other jobs of p wait 1.9 s for a response.
func (s *site) useAllSlots(p *server) {
	p.setFault("slow", func(context.Context) error {
		time.Sleep(1900 * time.Millisecond)
		return nil
	})
	for i := range 8 {
		s.jobs.Go(func() { byRunTick(p.locks.Schedule(fmt.Sprint("slow", i), time.Hour), s.epoch, nothing) })
	}
}

func TestCallWhoseDeadlinePassesBehindOtherJobsSaysSo(t *testing.T) {
	for name, slotsUsedFrom := range map[string]time.Duration{"before its first try": 0, "between two tries": 11 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				p := s.addServer(0)
				_, err := s.operator.Mutex("job").Lock(s.Context())
				wantIs(s, err, nil)
				time.AfterFunc(slotsUsedFrom, func() { s.useAllSlots(p) })
				s.until(time.Millisecond)

				ctx, cancel := context.WithTimeout(s.Context(), time.Second)
				defer cancel()
				err = p.locks.Schedule("job", time.Hour).RunTick(ctx, s.epoch, time.Minute, nothing)
				wantIs(s, err, pawl.ErrUnavailable)
				wantText(s, err, "other jobs have taken all the time")
			})
		})
	}
}

// otherProcess shows the holder of the job's mutex as edit changes it.
type otherProcess struct {
	*memlock.Driver
	edit func(*driver.Holder)
}

func (d otherProcess) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r, err := d.Driver.Inspect(ctx, name)
	if name == "job" && len(r.Holds) > 0 {
		d.edit(&r.Holds[0].Who)
	}
	return r, err
}

func TestCallTellsTwoProcessesWithOneLabelApart(t *testing.T) {
	for name, edit := range map[string]func(*driver.Holder){
		"host": func(w *driver.Holder) { w.Host += "-2" },
		"pid":  func(w *driver.Holder) { w.PID++ },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				holder := f.addIdle().locks
				go pawl.Once(t.Context(), holder, jobname.OfClaim("job", f.epoch, 0), day, func(ctx context.Context) (int, error) {
					return 0, hangs(ctx)
				})
				f.until("1s")
				_, err := holder.Mutex("job").Lock(t.Context())
				wantIs(t, err, nil)

				locks := pawl.New(otherProcess{f.backend.Share(), edit})
				defer locks.Close()
				err = byRunTick(locks.Schedule("job", time.Hour), f.epoch, nothing)
				wantTickError(t, err, pawl.TickBlocked)
				wantText(t, err, "the job's lock is held by node-0")
			})
		})
	}
}
