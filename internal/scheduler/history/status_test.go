package history

import (
	"strings"
	"testing"
	"time"
)

// describe returns the outcome of a tick, and those of its properties that are set.
func describe(s Status) string {
	parts := []string{s.Outcome, string(s.Skip)}
	for _, p := range []struct {
		name  string
		isSet bool
	}{
		{"pending", s.Pending}, {"superseded", s.Superseded}, {"rerunnable", s.Rerunnable}, {"outstanding", s.Outstanding},
		{"takeover", s.AwaitsTakeover}, {"dismissed", s.Dismissed}, {"requested", s.IsRequested()},
	} {
		if p.isSet {
			parts = append(parts, p.name)
		}
	}
	return strings.Join(strings.Fields(strings.Join(parts, " ")), " ")
}

func rerun(n int, outcome string) Run {
	return with(attempt(0, n, outcome), func(r *Run) { r.Rerun = n })
}

func TestStatusOfATick(t *testing.T) {
	failed, died, lost := attempt(0, 1, Failed), attempt(0, 1, Died), attempt(0, 1, Lost)
	returnedNil := with(lost, func(r *Run) { r.Final = true })
	thenSkipped := func(why SkipReason) History {
		return with(*after(died), func(h *History) { h.MarkSkipped(hourly, at(1), why) })
	}
	unlisted := func(h *History) History { return with(*h, func(h *History) { h.Last, h.Earlier = nil, nil }) }
	stored := func(s State) History {
		s.Tick, s.Keep = at(0), 31*time.Hour
		return History{States: States{s}}
	}

	for _, c := range []struct {
		situation string
		history   History
		now       float64
		want      string // of the tick 0
	}{
		{"lost", *after(lost), 0, "lost rerunnable takeover"},
		{"lost, but returned nil", *after(returnedNil), 0, "lost rerunnable"},
		{"lost, and returned nil later", *after(lost, returnedNil), 0, "lost rerunnable"},
		{"died, and its record may have expired", *after(died), 31, "died rerunnable outstanding"},
		{"died, next tick missed", thenSkipped(Missed), 1, "died superseded rerunnable outstanding"},
		{"died, next tick paused", thenSkipped(Paused), 1, "died rerunnable takeover"},
		{"died, and reported later", unlisted(after(died, failed)), 0, "failed rerunnable outstanding"},
		{"failed, stored without Final", *after(with(failed, func(r *Run) { r.Final = false })), 0, "failed rerunnable outstanding"},
		{"failed on a clock that is ahead", *after(failed), -0.5, "failed rerunnable outstanding"},
		{"failed in a wrapper", with(*after(failed), func(h *History) { h.Caller = ByTry }), 0, "failed rerunnable"},
		{"takeover in progress", *after(died, attempt(0, 2, Running)), 0, "running"},
		{"a node that could not read the history is running it", *after(failed, rerun(2, Failed), attempt(0, 1, Running)), 0, "running"},
		{"rerun in progress", *after(failed, rerun(2, Running)), 0, "running outstanding"},
		{"repeat in progress", *after(failed, rerun(2, Succeeded), rerun(3, Running)), 0, "running"},
		{"repeat failed, no longer listed", unlisted(after(attempt(0, 1, Succeeded), rerun(2, Failed))), 0, "failed rerunnable outstanding"},
		{"succeeded in a rerun, long ago", unlisted(after(failed, rerun(2, Succeeded))), 40, "succeeded"},
		{"succeeded, but seems pending", with(*after(attempt(0, 1, Succeeded)), func(h *History) { h.Pending = at(0) }), 0, "succeeded"},
		{"skipped, but seems pending", with(*skipping(Paused), func(h *History) { h.Pending = at(0) }), 0, "skipped paused rerunnable"},
		{"dropped by an edit, not due yet", stored(State{Outcome: string(Edited)}), -0.5, "skipped edited"},
		{"before the job", stored(State{Outcome: string(BeforeJob)}), 0, "skipped undeployed rerunnable"},
		{"record deleted", stored(State{Attempt: 1, Outcome: Succeeded, Deleted: true}), 0, "succeeded rerunnable"},
	} {
		want(t, c.situation, describe(c.history.Status(at(0), at(c.now))), c.want)
	}
}

func TestStatusWithTheActionsOfOperators(t *testing.T) {
	succeeded := *after(attempt(0, 1, Succeeded))
	pause := Pause{Past: []Span{{at(-1), at(1)}}}
	first := []Request{{Version: at(0).UnixMicro(), Tick: at(0), Attempt: 1}}
	extra := func(until float64) Actions {
		return Actions{Extra: []ExtraRequest{{Request: first[0], Succeeded: true, At: at(0), Until: at(until)}}}
	}
	for _, c := range []struct {
		situation string
		entries   Entries
		want      string
	}{
		{"missed in a pause", Entries{History: *skipping(Missed), Pause: pause}, "skipped paused rerunnable"},
		{"blocked in a pause", Entries{History: *skipping(Overlap), Pause: pause}, "skipped paused rerunnable"},
		{"dismissed, success reported late", Entries{History: succeeded, Actions: Actions{Dismissed: Ranges{{Tick: at(0), Attempt: 1}}}}, "succeeded"},
		{"repeat", Entries{History: succeeded, Actions: extra(3)}, "succeeded rerunnable requested"},
		{"repeat, lapsed", Entries{History: succeeded, Actions: extra(2)}, "succeeded"},
		{"repeat, the run is in progress", Entries{History: *after(attempt(0, 1, Running)), Actions: extra(3)}, "running"},
		{"request, the run is in progress", Entries{History: *after(attempt(0, 1, Interrupted), attempt(0, 1, Running)), Requests: first},
			"running"},
	} {
		want(t, c.situation, describe(c.entries.Status(at(0), at(2))), c.want)
	}
}

func TestDismissalEndsWithItsAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		later Run
		left  int
	}{
		"another tick":    {attempt(1, 1, Succeeded), 1},
		"a late success":  {attempt(0, 1, Succeeded), 0},
		"another failure": {rerun(2, Failed), 0},
	} {
		e := Entries{History: *after(attempt(0, 1, Died), c.later), Actions: Actions{Dismissed: Ranges{{Tick: at(0), Attempt: 1}}}}
		e.PruneActions(at(2))
		want(t, "dismissals after "+name, len(e.Actions.Dismissed), c.left)
	}
}

// A request without an entry of its own applies only to that tick.
func TestLatestRerunnableTick(t *testing.T) {
	failed := func(change func(*History)) History { return with(*after(attempt(0, 1, Failed)), change) }
	later := func(s State) History { return failed(func(h *History) { h.States = h.States.with(s) }) }
	for _, c := range []struct {
		situation string
		history   History
		isFound   bool
	}{
		{"the plan has ended", failed(func(h *History) { h.Period.Next, h.Next = time.Time{}, time.Time{} }), true},
		{"an edit has dropped the next tick", later(State{Tick: at(1), Outcome: string(Edited)}), true},
		{"a node has a wrong clock", later(State{Tick: at(9000), Attempt: 1, Outcome: Failed}), true},
		{"a wrapper runs the job", failed(func(h *History) { h.Caller = ByTry }), false},
		{"its rerun is in progress", *after(attempt(0, 1, Failed), rerun(2, Running)), false},
		{"it has succeeded, and its record is deleted", with(*after(rerun(2, Succeeded)), func(h *History) { h.States[0].Deleted = true }), false},
	} {
		want(t, c.situation, c.history.LatestRerunnable(at(0.5)).Equal(at(0)), c.isFound)
	}
}

func TestStateKeepsTheNumberOfTheLastAttempt(t *testing.T) {
	h := after(attempt(0, 1, Failed), rerun(2, Failed))
	h.Last, h.Earlier = nil, nil
	want(t, "the attempt", h.Status(at(0), at(0)).Attempt, 2)
}

func TestLastSuccessIsKeptInFull(t *testing.T) {
	h := after(attempt(0, 1, Failed), rerun(2, Succeeded))
	h.Last, h.Earlier = nil, nil
	want(t, "listed", h.Status(at(0), at(0)).Listed, true)
}

func TestOnlyTheLastRunOfATickIsGivenUp(t *testing.T) {
	first, second := attempt(0, 1, Died), attempt(0, 2, Lost)
	h := after(first, second)
	h.GiveUp(first)
	want(t, "after the first", describe(h.Status(at(0), at(0))), "lost rerunnable takeover")
	h.GiveUp(second)
	h.Remember(hourly, at(0))
	want(t, "after the second", describe(h.Status(at(0), at(0))), "lost rerunnable outstanding")

	h.States = nil
	h.GiveUp(second)
	want(t, "the states of a tick that had none", len(h.States), 0)
}
