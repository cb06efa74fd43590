package admin

// This file tests what the page says when a node dies during its run.

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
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
		s.wants(reportPage, "report is interrupted", "it waits for a takeover")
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
