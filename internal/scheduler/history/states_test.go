package history

import (
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// states returns those of n hourly ticks, from an hour on. They have the given outcomes in turn.
func states(from, n int, outcomes ...string) (all States) {
	for i := range n {
		all = append(all, State{Tick: at(float64(from + i)), Keep: 100 * day, Attempt: 1, Outcome: outcomes[i%len(outcomes)]})
	}
	return all
}

func TestFullHistoryKnowsWhichTicksItMayHaveDropped(t *testing.T) {
	for _, c := range []struct {
		situation string
		states    States
		left      int
		oldest    float64 // of those
		isFull    bool
	}{
		{"room for all", states(0, 99, Succeeded), 99, 0, false},
		{"too many outstanding ticks", states(0, 110, Failed), 100, 10, false}, // The backlog has them.
		{"too many others", states(0, 110, Succeeded), 100, 10, true},
		{"too many series", states(0, 40, Succeeded, string(Paused)), maxSeries, 40 - maxSeries, true},
		{"a few others among outstanding ticks", slices.Concat(states(0, 20, Succeeded), states(20, 90, Failed)), 110, 0, false},
	} {
		h := History{States: c.states}
		h.Remember(hourly, at(110))
		want(t, c.situation+": states", len(h.States), c.left)
		want(t, c.situation+": the tick before the oldest", h.MayHaveDropped(at(c.oldest-1)), c.isFull)
		want(t, c.situation+": the oldest", h.MayHaveDropped(at(c.oldest)), false)
	}
}

func TestWriterCorrectsOnlyItsOwnSkipsThatNobodyChose(t *testing.T) {
	h := History{States: States{
		{Tick: at(0), Outcome: string(Missed), Keep: day},
		{Tick: at(1), Outcome: Failed, Attempt: 1},
		{Tick: at(2), Outcome: string(Paused)},
		{Tick: at(3), Outcome: string(Missed)},
	}}
	if skips := h.NewSkips(); len(skips) != 1 || skips[0] != &h.States[3] {
		t.Errorf("got %d skips, want the last", len(skips))
	}
}

func TestSkipMissedLeavesNoSkippedTickOutstanding(t *testing.T) {
	for _, why := range []SkipReason{Missed, Overlap} {
		h := skipping(why)
		h.SettleSkips(true)
		want(t, string(why), h.Status(at(0), at(0)).Outstanding, false)
	}
}

func TestTickBeforeAJob(t *testing.T) {
	// The job has begun at 0:30, and something has then happened.
	job := func(change func(*History)) *History { return new(with(*deployed(hourly, 0.5), change)) }
	stored := func(now float64, runs ...Run) *History {
		return job(func(h *History) {
			h.KeepTickBeforeJob(hourly, at(0))
			for _, r := range runs {
				h.SetLast(r)
			}
			h.Remember(hourly, at(now))
		})
	}
	for _, c := range []struct {
		situation string
		history   *History
		want      time.Time
	}{
		{"new job", job(func(*History) {}), at(0)},
		{"another tick is running", job(func(h *History) { h.Start(attempt(-1, 1, Running)) }), time.Time{}},
		{"another tick has run", job(func(h *History) { h.SetLast(attempt(-1, 1, Failed)) }), time.Time{}},
		{"another tick was skipped", job(func(h *History) { h.Skips = []Skip{{First: at(-1), Last: at(-1)}} }), time.Time{}},
		{"the job waits for it", job(func(h *History) { h.Pending = at(0) }), time.Time{}},
		{"it has a state", job(func(h *History) { h.States = States{{Tick: at(0), Outcome: string(BeforeJob)}} }), time.Time{}},
		{"a node names another tick", job(func(h *History) { h.KeepTickBeforeJob(hourly, at(-1)) }), at(0)},
		{"stored", stored(30, attempt(1, 1, Succeeded)), at(0)},
		{"stored, too old", stored(31, attempt(1, 1, Succeeded)), time.Time{}},
		{"stored, and run since", stored(1, attempt(0, 1, Succeeded)), time.Time{}},
	} {
		want(t, c.situation, c.history.TickBeforeJob(), c.want)
	}
}

func TestHowLongATickIsRemembered(t *testing.T) {
	last, lastThree := tickList{at(0)}, tickList{at(0), at(1), at(2)}
	want(t, "an hourly tick", Keep(hourly, ByRun, 0, at(0)), 31*time.Hour)
	want(t, "a frequent tick", Keep(plan.Every(100*time.Millisecond), ByRun, 0, at(0)), 363*time.Second)
	want(t, "the last tick", Keep(last, ByRun, 0, at(0)), 30*day+time.Hour)
	want(t, "the last tick of a wrapper", Keep(last, ByTry, 0, at(0)), time.Hour)
	want(t, "the record of a tick near the end", Keep(lastThree, ByRun, 0, at(0)), 3*time.Hour)
	want(t, "the state of that tick", new(History).Keep(lastThree, at(0)), 30*day+2*time.Hour)
	for _, p := range []Period{{Tick: at(0)}, {Next: at(0)}} {
		want(t, "a tick of a plan without a period", (&History{Period: p}).Keep(nil, at(0)), 30*day+time.Hour)
	}

	// The job had a slower plan when it began and when it ran the tick 1.
	h := History{Before: &State{Tick: at(0), Keep: 9 * day}, Records: []Lifetime{{at(1), at(1), 8 * day}}}
	for hour, keep := range []time.Duration{9 * day, 8 * day, 0} {
		want(t, "after an edit", h.Keep(hourly, at(float64(hour))), max(keep, 31*time.Hour))
		want(t, "after an edit, at least", h.LeastKeep(at(float64(hour))), keep)
	}
	want(t, "the tick before a job, at least", deployed(hourly, 0.5).LeastKeep(at(0)), 31*time.Hour)
}

func TestHistoryLastsWhileATickCanBeRerun(t *testing.T) {
	old := func(outcome string) History {
		return History{States: States{{Tick: at(0), Keep: 30 * day, Outcome: outcome}}}
	}
	for _, c := range []struct {
		situation string
		history   History
		want      time.Duration
	}{
		{"succeeded", old(Succeeded), 7 * day},
		{"paused", old(string(Paused)), 29 * day},
		{"outstanding", old(Failed), 30 * day},
		{"running", History{Running: new(attempt(0, 1, Running)), Period: Period{at(0), at(24)}}, 29*day + time.Hour},
	} {
		want(t, c.situation, c.history.Retention(at(24)), c.want)
	}
}
