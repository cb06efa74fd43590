package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file relates a history to a plan: which plan wrote it, and which ticks had no run.

// Period is two consecutive ticks. Tick is zero before the first tick of a plan, and Next after its last.
type Period struct {
	Tick time.Time `json:"tick,omitzero"`
	Next time.Time `json:"next,omitzero"`
}

// IsZero reports whether the period is unknown.
func (p Period) IsZero() bool { return p.Tick.IsZero() && p.Next.IsZero() }

// length returns the time between the two ticks, or 0 if either is missing.
func (p Period) length() time.Duration {
	if p.Tick.IsZero() || p.Next.IsZero() {
		return 0
	}
	return p.Next.Sub(p.Tick)
}

// Skip is a series of consecutive ticks that were not run.
type Skip struct {
	First  time.Time  `json:"first"`
	Last   time.Time  `json:"last"`
	Ticks  int        `json:"ticks"`
	Reason SkipReason `json:"reason"`
}

// SkipReason says why a tick was not run. It is a stored format.
type SkipReason string

const (
	Paused  SkipReason = "paused"
	Overlap SkipReason = "overlap"
	Missed  SkipReason = "missed"

	// Only a State has these.
	Edited    SkipReason = "edited"
	BeforeJob SkipReason = "undeployed"
)

// String returns the reason as a clause.
func (r SkipReason) String() string {
	switch r {
	case Paused:
		return "the job was paused"
	case Overlap:
		return "an earlier run held the job's lock"
	case Missed:
		return "no node reported a run"
	case Edited:
		return "an edit of the plan dropped it"
	case BeforeJob:
		return "it is older than the job's history"
	}
	return string(r)
}

// Follows reports whether the last writer of h can have had the plan p.
func (h *History) Follows(p plan.Plan) bool {
	switch {
	case h.Period.IsZero():
		return plan.Has(p, h.Next)
	case h.Period.Tick.IsZero():
		return plan.Has(p, h.Period.Next)
	}
	return plan.Has(p, h.Period.Tick) && p.Next(h.Period.Tick).Equal(h.Period.Next)
}

// Follow notes that the job has the plan p at the time now. A writer calls it before any other change.
func (h *History) Follow(p plan.Plan, now time.Time) {
	switch {
	case isFarAhead(h.Period.Tick, now), !h.Follows(p) && h.Caller == ByTry: // Schedule.Try accepts any time as a tick.
		h.Pending = time.Time{}
	case !h.Follows(p):
		h.replacePlan(p, now)
	case h.Period.IsZero():
		h.Pending = h.Next
	case now.Before(h.Period.Next):
		return
	}
	h.Period = Period{plan.Last(p, now).UTC(), p.Next(now).UTC()}
}

// replacePlan accounts for the pending ticks of the last writer's plan, which p replaces. Those that have passed were
// skipped. The next one is dropped if the edit leaves a gap. The ticks of p until now were never due, unless both plans
// have the latest.
func (h *History) replacePlan(p plan.Plan, now time.Time) {
	earlier := h.pendingTicks()
	latest := plan.Last(p, now).UTC()
	if plan.Has(earlier, latest) && plan.Last(earlier, now).Equal(latest) {
		h.skipBefore(earlier, latest)
		h.Pending = latest
	} else {
		h.skipBefore(earlier, now.Add(1))
		h.Pending = time.Time{}
	}

	h.States = slices.DeleteFunc(h.States, func(s State) bool { // An earlier edit may have dropped a tick of p.
		return s.Outcome == string(Edited) && s.Tick.After(now) && plan.Has(p, s.Tick)
	})
	for i, s := range h.States {
		if s.Keep > 0 { // Otherwise it is new.
			h.States[i].Keep = max(s.Keep, h.Keep(p, s.Tick))
		}
	}

	old := Period{cmp.Or(plan.Last(earlier, now), h.Period.Tick), earlier.Next(now)}
	if !old.Next.IsZero() && leavesGap(old, Period{latest, p.Next(now)}) {
		h.States = h.States.with(State{Tick: old.Next, Outcome: string(Edited)})
	}
}

// leavesGap reports whether an edit drops the next tick of the old plan, and does not merely move it. old and edited are the
// periods of the two plans at the time of the edit. It does if the time from the old plan's last tick to the edited plan's
// first exceeds one and a half periods of the slower plan.
//
// For a daily job that is 36 hours. A move from 03:00 to 04:00 leaves 25. A move from 04:00 to 03:00, at 03:30, leaves 47.
func leavesGap(old, edited Period) bool {
	switch {
	case edited.Next.IsZero():
		return true
	case !old.Next.Before(edited.Next):
		return false
	case old.Tick.IsZero(): // The dropped tick was the first, and may have been the only one.
		return true
	}
	slower := max(old.length(), edited.length())
	return edited.Next.Sub(old.Tick)-slower > slower/2
}

// tickList is a plan with the listed ticks, in their order.
type tickList []time.Time

func (l tickList) Next(t time.Time) time.Time {
	if i := slices.IndexFunc(l, t.Before); i >= 0 {
		return l[i]
	}
	return time.Time{}
}

// pendingTicks returns the ticks of the last writer's plan from Pending on, as far as h has them.
func (h *History) pendingTicks() tickList {
	if h.Pending.IsZero() {
		return nil
	}
	ticks := tickList{h.Pending}
	for i := 0; i < RememberedTicks && len(h.Gaps) > 0; i++ {
		gap := h.Gaps[min(i, len(h.Gaps)-1)]
		if gap <= 0 {
			break
		}
		ticks = append(ticks, ticks[i].Add(gap))
	}
	return ticks
}

// gapsAfter returns History.Gaps for the ticks of p from tick on.
func gapsAfter(p plan.Plan, tick time.Time) []time.Duration {
	var gaps []time.Duration
	for len(gaps) < RememberedTicks {
		next := p.Next(tick)
		if tick.IsZero() || !next.After(tick) {
			return append(gaps, 0)
		}
		gaps = append(gaps, next.Sub(tick))
		tick = next
	}
	for len(gaps) > 1 && gaps[len(gaps)-1] == gaps[len(gaps)-2] {
		gaps = gaps[:len(gaps)-1]
	}
	return gaps
}

// Describe stores how the writer runs the job, for those who read the history without having its plan.
func (h *History) Describe(p plan.Plan, caller Caller, jitter time.Duration, now time.Time) {
	h.Caller = caller
	h.Jitter = jitter
	if period, ok := p.(plan.Every); ok && caller == ByTry {
		// The other scheduler counts from its own start, so it may fire anywhere within a period.
		h.Jitter = max(jitter, time.Duration(period))
	}
	expression, zone := plan.Describe(p, now)
	h.Expression = Truncate(expression, MaxText)
	h.Zone = Truncate(zone, MaxWho)
	h.Gaps = gapsAfter(p, h.Pending)
}

// SetNext sets the tick that the nodes wait for.
func (h *History) SetNext(tick time.Time) {
	h.Next = tick.UTC()
	if h.Pending.IsZero() {
		h.Pending = h.Next
	}
}

// awaits reports whether tick has become due under the plan of h, and was neither started nor skipped.
func (h *History) awaits(tick time.Time) bool { return !h.Pending.IsZero() && !tick.Before(h.Pending) }

// MarkStarted notes that the pending ticks before that of run were skipped, and that its own was not. A tick that is only
// rerun still counts as skipped.
func (h *History) MarkStarted(p plan.Plan, run Run) {
	tick := run.Tick
	if h.awaits(tick) {
		h.skipBefore(p, tick)
	}
	// Without a pending tick the plan is new. A run of an earlier plan's tick must not make its past ticks pending.
	if h.awaits(tick) || h.Pending.IsZero() && !tick.Before(h.Period.Tick) {
		h.Pending = p.Next(tick).UTC()
	}
	i := h.skipOf(tick)
	if i < 0 || run.Rerun > 0 || h.findRun(tick.Equal) != nil {
		return
	}
	skip := &h.Skips[i]
	skip.Ticks--
	switch {
	case skip.Ticks <= 0:
		h.Skips = slices.Delete(h.Skips, i, i+1)
	case skip.Last.Equal(tick):
		skip.Last = plan.Last(p, tick.Add(-1)).UTC()
	case skip.First.Equal(tick):
		skip.First = p.Next(tick).UTC()
	}
}

// MarkNotStarted undoes MarkStarted for a tick whose function was not called after all.
func (h *History) MarkNotStarted(p plan.Plan, tick time.Time) {
	if !h.accountsFor(tick) && h.Pending.Equal(p.Next(tick)) {
		h.Pending = tick.UTC()
	}
}

// MarkSkipped notes that tick and the pending ticks before it were skipped, unless it is accounted for.
func (h *History) MarkSkipped(p plan.Plan, tick time.Time, reason SkipReason) {
	if tick.Before(h.Pending) || h.accountsFor(tick) {
		return
	}
	h.skipBefore(p, tick)
	if reason == Missed && tick.Before(h.busyUntil(tick.Add(1))) {
		reason = Overlap
	}
	h.Pending = tick.UTC()
	h.addSkip(p, tick.Add(1), reason)
}

// skipBefore skips the pending ticks before end.
func (h *History) skipBefore(p plan.Plan, end time.Time) {
	h.addSkip(p, h.busyUntil(end), Overlap)
	h.addSkip(p, end, Missed)
}

// busyUntil returns when the latest run has ended, or limit if that is earlier.
func (h *History) busyUntil(limit time.Time) time.Time {
	switch {
	case h.Running != nil:
		return limit
	case h.Last == nil:
		return time.Time{}
	}
	if end := h.Last.Started.Add(h.Last.Duration); end.Before(limit) {
		return end
	}
	return limit
}

// addSkip skips the pending ticks before end for one reason.
func (h *History) addSkip(p plan.Plan, end time.Time, reason SkipReason) {
	if !h.awaits(end.Add(-1)) {
		return
	}
	last := plan.Last(p, end.Add(-1)).UTC()
	if last.Before(h.Pending) { // Schedule.Try accepts any time as a tick.
		last = h.Pending
	}
	skip := Skip{h.Pending, last, plan.Count(p, h.Pending, last), reason}
	h.Pending = p.Next(last).UTC()
	ticks := lastTicks(p, skip)
	for _, tick := range ticks {
		h.States = h.States.with(State{Tick: tick, Outcome: string(reason)})
	}
	if skip.Ticks > len(ticks) {
		before := plan.Last(p, ticks[len(ticks)-1].Add(-1)).UTC()
		h.earlierSkips = append(h.earlierSkips, Skip{First: skip.First, Last: before, Reason: reason})
	}

	if len(h.Skips) > 0 && h.Skips[0].Reason == reason && p.Next(h.Skips[0].Last).Equal(skip.First) {
		h.Skips[0].Last = skip.Last
		h.Skips[0].Ticks += skip.Ticks
		return
	}
	h.Skips = slices.Insert(h.Skips, 0, skip)
	h.Skips = h.Skips[:min(len(h.Skips), maxRecent)]
}

// Blocked reports whether the next tick of h was skipped because the job's mutex was held.
func (h *History) Blocked() bool {
	i := h.skipOf(h.Next)
	return i >= 0 && h.Skips[i].Reason == Overlap
}

// skipOf returns the index of the series that has tick, or -1.
func (h *History) skipOf(tick time.Time) int {
	return slices.IndexFunc(h.Skips, func(s Skip) bool { return !tick.Before(s.First) && !tick.After(s.Last) })
}
