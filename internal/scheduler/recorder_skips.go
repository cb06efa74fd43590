package scheduler

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file checks the ticks that a writer of the history has just found to be skipped, before they become outstanding.

// explainSkips corrects the ticks that h has just found to be skipped. No node may have seen their pause, and one may have
// run the first of them without storing that. If a read fails, they stay outstanding.
func (r *recorder) explainSkips(ctx context.Context, h *history.History) {
	skips, store := h.NewSkips(), r.store
	if len(skips) == 0 {
		return
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2) // The write needs time too.
	defer cancel()

	pause, _ := store.pause(ctx)
	mayHaveRun := true
	for _, s := range skips {
		if pause.WasActive(s.Tick) {
			s.Outcome = string(history.Paused)
		} else if mayHaveRun && s.Outcome != string(history.Overlap) {
			record, _ := store.result(ctx, jobname.OfClaim(store.name, s.Tick, 0))
			if mayHaveRun = history.SuccessMark.In(record.Value); mayHaveRun {
				s.Attempt, s.Outcome = 1, history.Succeeded
			}
		}
	}

	for _, skip := range h.TakeEarlierSkips() {
		if !r.rules.SkipMissed {
			r.keepEarlierSkip(ctx, h, skip, &pause)
		}
	}
}

// keepEarlierSkip adds skip to the backlog, without the ticks at its beginning that have succeeded. If there are such ticks,
// those before them may have succeeded too, although their records have expired. They count as dropped, so no rerun repeats them.
func (r *recorder) keepEarlierSkip(ctx context.Context, h *history.History, skip history.Skip, pause *history.Pause) {
	p := r.rules.Plan
	recorded := p.Next(time.Now().Add(historyTimeout - r.rules.Keep(skip.Last))).UTC() // the first that would have a record
	if recorded.Before(skip.First) {
		recorded = skip.First
	}

	if last := r.lastSuccessInARow(ctx, recorded, skip.Last); !last.IsZero() {
		h.Drop(p, skip.First, due.Earliest(plan.Last(p, recorded.Add(-1)).UTC(), skip.Last))
		skip.First = p.Next(last).UTC()
	}
	h.AddToBacklog(p, skip, pause)
}

// lastSuccessInARow reads the records of first and of the following ticks up to limit, until one shows no success. It
// returns the tick before that one, or the zero time. After a downtime it needs one read.
func (r *recorder) lastSuccessInARow(ctx context.Context, first, limit time.Time) (last time.Time) {
	for ticks := []time.Time{first}; len(ticks) > 0; {
		succeeded := make([]bool, len(ticks))
		r.store.each(ctx, len(ticks), func(i int) error {
			record, _ := r.store.result(ctx, jobname.OfClaim(r.store.name, ticks[i], 0))
			succeeded[i] = history.SuccessMark.In(record.Value)
			return nil
		})
		for i, tick := range ticks {
			if !succeeded[i] {
				return last
			}
			last = tick
		}
		ticks = plan.After(r.rules.Plan, last, limit, history.MaxListed)
	}
	return last
}
