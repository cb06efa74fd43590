package records_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// Each handover of the job's mutex takes a poll. If the nodes that queued during a long run all wait for their turn, each
// gets it only when its tick is superseded, and joins the queue again with the next one.
func TestScheduleRecoversFromALongRun(t *testing.T) {
	const (
		roundTrip = 10 * time.Millisecond
		ticks     = 60
	)
	for period, want := range map[time.Duration]int32{
		records.DefaultPoll / 2: ticks - 6,  // The queue is empty after about one poll.
		10 * roundTrip:          ticks / 10, // A run takes about one period, and a node that meets it waits for a poll.
	} {
		synctest.Test(t, func(t *testing.T) {
			if n := runsAfterALongRun(t, ticks, period, roundTrip); n < want {
				t.Errorf("period %v: %d of the %d ticks after the long run were run, want %d", period, n, ticks, want)
			}
		})
	}
}

// runsAfterALongRun starts nodes during the first run of a job, and counts the runs in the ticks after it.
func runsAfterALongRun(t *testing.T, ticks int, period, roundTrip time.Duration) int32 {
	const nodes = 8
	long := (nodes+4)*period - period/2
	m := newMemory()
	ctx, stop := context.WithTimeout(t.Context(), long+time.Duration(ticks)*period)
	defer stop()
	var runs atomic.Int32
	job := func(context.Context) error {
		if runs.Add(1) == 1 {
			time.Sleep(long)
		}
		return nil
	}
	var wg sync.WaitGroup
	for range nodes {
		c, _ := open(t, steady(m, roundTrip, roundTrip), records.Options{})
		wg.Go(func() { c.Schedule("job", period).Run(ctx, job) })
		time.Sleep(period) // A node that starts later claims a later tick.
	}
	wg.Wait()
	return runs.Load() - 1
}
