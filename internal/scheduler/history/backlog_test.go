package history

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// failures returns a series of n failed hourly ticks, from an hour on.
func failures(from, n int) Series {
	return Series{State: states(from, 1, Failed)[0], More: n - 1, Steps: []time.Duration{time.Hour}}
}

func withBacklog(series ...Series) *Entries {
	return &Entries{History: History{States: States{}, Backlog: series}}
}

// hours returns a range of the first attempts from one hour to another.
func hours(first, last, requested float64) Range {
	return Range{Tick: at(first), Last: at(last), Attempt: 1, At: at(requested)}
}

func describeGroups(groups []Group) string {
	var parts []string
	for _, g := range groups {
		parts = append(parts, fmt.Sprintf("%v-%v %s", g.Tick.Sub(at(0)).Hours(), g.Last().Sub(at(0)).Hours(), describe(g.Status)))
	}
	return strings.Join(parts, ", ")
}

func TestRunningTickLeavesTheBacklogAndStaysOutstanding(t *testing.T) {
	e := withBacklog(failures(0, 3))
	e.History.Start(Run{Tick: at(1), Attempt: 2, Rerun: 2, Outcome: Running})
	e.History.Remember(hourly, at(9))
	want(t, "groups", describeGroups(e.Groups(at(9))),
		"0-0 failed superseded rerunnable outstanding, 1-1 running outstanding, 2-2 failed rerunnable outstanding")
}

// A node whose clock was far ahead has found them skipped.
func TestTicksOfTheFutureAreNotOutstanding(t *testing.T) {
	missed := Series{State: State{Tick: at(0), Keep: day, Outcome: string(Missed)}, More: 999, Steps: []time.Duration{30 * time.Minute}}
	e := withBacklog(missed)
	e.History.Remember(hourly, at(5))
	want(t, "groups", describeGroups(e.Groups(at(5))), "0-5 skipped missed rerunnable outstanding, 5.5-6 skipped missed")
}

func TestListPrefersRequestedAndThenOutstandingTicks(t *testing.T) {
	e := withBacklog(failures(0, 600))
	e.Actions = Actions{Dismissed: Ranges{hours(0, 199, 0)}, Requested: Ranges{hours(400, 409, 600)}}
	list := e.Rerunnable(at(600))
	want(t, "ticks", len(list), MaxListed)
	want(t, "the first", list[0].Tick, at(200))
	want(t, "the last", list[MaxListed-1].Tick, at(409))
}

func TestRequestIsExtendedOnlyByRecentRerunsOfEarlierTicks(t *testing.T) {
	const keep = 100 * 24 // hours, see states
	progress := Run{Tick: at(0), Started: at(keep), Requested: true, Outcome: Succeeded}
	change := func(f func(*Run)) Run {
		r := progress
		f(&r)
		return r
	}
	for _, c := range []struct {
		situation string
		last      Run
		now       float64
		lasts     bool
	}{
		{"progress", progress, keep + 23, true},
		{"progress, a day later", progress, keep + 24, false},
		{"long ago", change(func(r *Run) { r.Started = at(1) }), keep + 1, false},
		{"not requested", change(func(r *Run) { r.Requested = false }), keep + 1, false},
		{"a later tick", change(func(r *Run) { r.Tick = at(9) }), keep + 1, false},
	} {
		e := withBacklog(failures(1, 5))
		e.History.Last, e.Actions.Requested = &c.last, Ranges{hours(1, 5, 0)}
		want(t, c.situation, new(e.Status(at(3), at(c.now))).IsRequested(), c.lasts)
		e.PruneActions(at(c.now))
		want(t, c.situation+": the request is kept", len(e.Actions.Requested) > 0, c.lasts)
	}
}

// Only an operator of f8cb0de3, or one without the mutex, leaves a request that the actions lack.
func TestRequestThatHasOnlyAnEntry(t *testing.T) {
	e := withBacklog(failures(0, 3))
	e.Requests = []Request{{Version: at(5).UnixMicro(), Tick: at(0), Attempt: 1}}
	want(t, "groups", describeGroups(e.Groups(at(6))), "0-0 failed rerunnable outstanding requested, 1-2 failed rerunnable outstanding")
	want(t, "it is requested much later", new(e.Status(at(0), at(5+100*24))).IsRequested(), false)
	e.Actions.Dismissed = Ranges{hours(0, 2, 0)}
	want(t, "it is requested after a dismissal", new(e.Status(at(0), at(6))).IsRequested(), false)

	e = &Entries{History: *after(attempt(0, 1, Failed), rerun(2, Succeeded), attempt(1, 1, Failed), attempt(2, 1, Running))}
	e.Actions.Version = at(2).UnixMicro()
	want(t, "the entries to read", fmt.Sprint(e.TicksToRead(at(2))), fmt.Sprint([]time.Time{at(1), at(2)}))
}

func TestRangesAreJoinedOnlyInTheBacklog(t *testing.T) {
	e := withBacklog(failures(0, 6))
	e.History.States = states(6, 2, Failed)
	e.Actions.Requested = Ranges{hours(0, 1, 10), hours(2, 3, 10), hours(4, 7, 11)}
	e.PruneActions(at(12))
	alone := func(hour float64) Range { return Range{Tick: at(hour), Attempt: 1, At: at(11)} }
	want(t, "ranges", fmt.Sprint(e.Actions.Requested), fmt.Sprint(Ranges{hours(0, 3, 10), hours(4, 5, 11), alone(6), alone(7)}))
}

// A node of f8cb0de3 finds the request for its latest tick there, if it cannot read that tick's entry.
func TestRequestForOneTickIsTheLastOfTheActions(t *testing.T) {
	var a Actions
	a.AddRequest(Group{Status: Status{Run: attempt(3, 2, Failed)}}, at(4))
	a.AddRequest(withBacklog(failures(0, 3)).Groups(at(4))[0], at(4))
	want(t, "the last request", a.Request, Request{Tick: at(3), Attempt: 2})
}

func TestSeriesWithTheFewestOutstandingTicksMakeRoom(t *testing.T) {
	e := withBacklog()
	for i := range 65 {
		e.History.Backlog = append(e.History.Backlog, failures(10*i, 5))
	}
	e.History.Backlog[30], e.History.Backlog[64] = failures(300, 2), failures(640, 1)
	e.Actions.Dismissed = Ranges{hours(401, 404, 0)}
	e.History.Dropped = Dropped{7, at(-9), at(-1)}
	e.Actions.Dropped = e.History.Dropped
	want(t, "it needs room", e.History.NeedsRoom(), true)

	e.MakeRoom(at(700))
	want(t, "dropped ticks", e.Dropped(), Dropped{3, at(300), at(400)})
	want(t, "it needs more room", e.History.NeedsRoom(), false)
	want(t, "the latest series is kept", e.History.Backlog.find(at(640)) != nil, true)
	want(t, "a tick before them may be dropped", e.History.MayHaveDropped(at(299)), false)
}

func TestTicksBeyondTheLimitOfACountAreDroppedUnlessAPauseCoversThem(t *testing.T) {
	cron := stride(time.Hour)
	for _, c := range []struct {
		pause   Span
		dropped int
	}{
		{Span{at(19_000), at(21_000)}, 0},
		{Span{at(19_000), at(20_005)}, 10},
		{Span{at(20_005), at(21_000)}, 10},
	} {
		e := withBacklog()
		e.History.AddToBacklog(cron, Skip{First: at(0), Last: at(20_009), Reason: Missed}, &Pause{Past: []Span{c.pause}})
		want(t, "it needs room", e.History.NeedsRoom(), c.dropped > 0)
		e.MakeRoom(at(21_000))
		want(t, "dropped ticks", e.Dropped().Ticks, c.dropped)
	}
}

func TestSkippedTicksWithoutAPatternNeedSeveralSeries(t *testing.T) {
	var squares tickList
	for i := range 100 {
		squares = append(squares, at(float64(i*i)))
	}
	var h History
	h.AddToBacklog(squares, Skip{First: squares[0], Last: squares[99], Reason: Missed}, &Pause{})
	want(t, "ticks", fmt.Sprint(h.Backlog.ticks()), fmt.Sprint([]time.Time(squares)))
}
