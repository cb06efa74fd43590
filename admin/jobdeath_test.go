package admin

// This file tests what the page says when a node dies during its run.

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// doomed is replica for a process that loses its connection after d, and so reports nothing more.
func (s *shop) doomed(d time.Duration, f func(context.Context, *pawl.Client)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	backend := s.backend.Share()
	c := pawl.New(backend).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	time.AfterFunc(d, func() {
		backend.Break(errors.New("killed"))
		cancel()
	})
	var running sync.WaitGroup
	running.Go(func() { f(ctx, c) })
	time.Sleep(time.Second) // It gets the tick before others start.
	return func() {
		running.Wait()
		c.Close()
	}
}

func longRun(ctx context.Context, c *pawl.Client) {
	c.Schedule("report", time.Hour).Run(ctx, working(30*time.Minute))
}

func longCall(ctx context.Context, c *pawl.Client) {
	c.Schedule("report", time.Hour).RunTick(ctx, tickAt(0), 10*time.Minute, working(30*time.Minute))
}

func TestTakeoverByAnotherCallIsNoFailure(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.doomed(15*time.Second, longCall)()
		for s.view(time.Second, reportPage); s.jobs("").Jobs[0].Last == nil; {
			s.view(time.Second, reportPage)
		}
		s.view(3*time.Second, reportPage) // A waiting call tries less often than the page reads.
		s.wants(reportPage, "report is interrupted", "a takeover needs another call")
		s.wantsMetrics(`pawl_job_failing{store="main",name="report"} 0`)

		defer s.replica(longCall)()
		s.view(3*time.Second, reportPage)
		s.wants(reportPage, "report is running", "attempt 2")
	})
}

func TestKilledCallThatNoneTakesOverIsSoonFailing(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.doomed(15*time.Second, longCall)()
		time.Sleep(70 * time.Second)
		s.wants(reportPage, "report is failing")

		s.reopen(s.backend.Share()) // The death is as old as before.
		time.Sleep(time.Second)
		s.wants("/", "reportfailing")
	})
}

func TestDeathIsNotDatedByTheStartOfItsRun(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.doomed(3*time.Minute, longRun)()
		defer s.replica(longRun)()
		time.Sleep(4 * time.Minute)
		s.wants(reportPage, "Last failurestarted 4 min ago")
		time.Sleep(31 * time.Minute)
		s.wants("/", "last failure started 35 min ago")
	})
}

func TestJobSaysThatItsLockIsNotRenewed(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.doomed(time.Minute+time.Second, longRun)()
		s.view(time.Minute, reportPage)
		s.lacks(reportPage, "not renewed")
		s.view(14*time.Second, reportPage)
		s.wants(reportPage, "report is running", "Its locknot renewed, free in")
		s.wants("/", "reportrunningits lock: not renewed, free in")
	})
}

func TestOnlyANodeOfRunIsAwaitedForATakeover(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.doomed(15*time.Second, longRun)()
		time.Sleep(70 * time.Second)
		s.wants(reportPage, "it waits for a takeover")
		s.lacks(reportPage, "Outstanding", "another call")
	})
}

func TestKilledCallIsRepairedAfterTheNextTickIsDue(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.doomed(15*time.Second, longCall)()
		time.Sleep(59 * time.Minute)
		s.wants(reportPage, "Outstanding1 tick", "needs another call of its command before the next tick")

		time.Sleep(2 * time.Minute)
		s.wants(reportPage, "Outstanding1 tick", "the next tick is due, so it needs a rerun")
		s.lacks(reportPage, "takeover")
		s.change(s.locks.RerunTicks, pawl.TickSelection{All: true})
		s.wants(reportPage, "outstanding, rerun requested")
		for _, hour := range []int{1, 0} {
			if err := s.locks.Schedule("report", time.Hour).RunTick(s.t.Context(), tickAt(hour), 0, working(0)); err != nil {
				t.Error(err)
			}
		}
		s.view(3*time.Second, reportPage)
		s.lacks(reportPage, "Outstanding")
	})
}

func TestWarningOfAHungRunLastsUntilThatReturns(t *testing.T) {
	inShop(t, func(s *shop) {
		s.page.Close() // Its polls would take long.
		hangs, endHang := context.WithCancel(s.t.Context())
		defer s.replica(func(ctx context.Context, c *pawl.Client) {
			c.With(pawl.Options{MaxHold: 10 * time.Second}).Schedule("report", time.Minute).RunTick(ctx, tickAt(0), 0,
				func(ctx context.Context) error {
					<-hangs.Done()
					return failing(ctx)
				})
		})()
		defer endHang()
		time.Sleep(time.Minute)
		defer s.replica(func(ctx context.Context, c *pawl.Client) { c.Schedule("report", time.Minute).Run(ctx, failing) })()
		wantWarning := func(when, want string) {
			t.Helper()
			job, err := s.locks.Job(s.t.Context(), "report")
			tick, ok := job.RerunnableTick(tickAt(0))
			j := watch.JudgeJob(job, time.Now())
			if got := j.RerunWarning(tick); !ok || !strings.HasSuffix(got, want) || want == "" && got != "" {
				t.Errorf("%s, the warning is %q (%v), want %q", when, got, err, want)
			}
		}
		const warning = "Make sure that its node has stopped"

		time.Sleep(150 * time.Minute)
		wantWarning("after 150 later failures", warning)

		if err := s.locks.RerunJob(s.t.Context(), "report", tickAt(0), 1); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		wantWarning("after a rerun has failed on another node", warning)

		time.Sleep(15 * time.Minute)
		endHang()
		time.Sleep(time.Minute)
		wantWarning("after the run has returned", "")
	})
}
