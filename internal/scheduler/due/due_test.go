package due

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// at returns a time in hours after the epoch.
func at(hours float64) time.Time { return epoch.Add(time.Duration(hours * float64(time.Hour))) }

// daily is due at one hour of each day.
type daily int

func (d daily) Next(t time.Time) time.Time {
	offset := time.Duration(d) * time.Hour
	return t.Add(-offset).Truncate(24 * time.Hour).Add(24*time.Hour + offset)
}

func describe(d Decision) string {
	text := fmt.Sprint(d.Action, " ", d.Tick.Sub(epoch).Hours())
	switch {
	case d.Record:
		return text + ": " + string(d.Reason) + ", recorded"
	case d.Reason != "":
		return text + ": " + string(d.Reason)
	case d.Rerun > 0:
		return fmt.Sprint(text, " as attempt ", d.Rerun)
	case !d.Until.IsZero():
		return fmt.Sprint(text, " until ", d.Until.Sub(epoch).Hours())
	}
	return text
}

// deployed returns h after a node with the plan p has started at an hour.
func deployed(h history.History, p daily, hour float64) history.History {
	h.Follow(p, at(hour))
	h.SetNext(p.Next(at(hour)))
	return h
}

// ran returns the history after one run of the tick at an hour, under the daily plan that has it.
func ran(hour int, r history.Run) history.History {
	p := daily(hour % 24)
	r.Tick, r.Started, r.Attempt = at(float64(hour)), at(float64(hour)), max(r.Attempt, 1)
	h := deployed(history.History{}, p, float64(hour))
	h.AddLifetime(r.Tick, Rules{Plan: p}.Keep(r.Tick))
	h.Start(r)
	if r.Outcome != history.Running {
		h.Add(history.End{Run: r})
	}
	h.Remember(p, r.Started)
	return h
}

// withoutPeriod returns h as it may have been stored.
func withoutPeriod(h history.History) history.History {
	return history.History{Last: h.Last, Success: h.Success, Next: h.Next}
}

// skipped returns the history of a job that has skipped its first tick, at the hour 3.
func skipped(why history.SkipReason) history.History {
	h := deployed(history.History{Version: 1}, 3, 2)
	h.MarkSkipped(daily(3), at(3), why)
	h.Remember(daily(3), at(3))
	return h
}

var (
	success = history.Run{Outcome: history.Succeeded, Final: true}
	failure = history.Run{Outcome: history.Failed, Final: true, Retryable: true}
	death   = history.Run{Outcome: history.Died}
	running = history.Run{Outcome: history.Running}
)

// The tables of docs/reference/ticks.md follow this one and the next. The ticks are at the hours 3, 27, 51 and so on.
func TestDecisions(t *testing.T) {
	plain := Rules{Plan: daily(3), Attempts: 2}
	periodic, skipping, jittered, retrying := plain, plain, plain, plain
	spread := Rules{Plan: daily(3), SkipMissed: true, Jitter: 2 * time.Hour}
	periodic.Periodic = true
	skipping.SkipMissed = true
	jittered.Jitter = 2 * time.Hour
	retrying.Retries, retrying.RetryDelay = 2, 15*time.Minute

	var none history.History
	record := Record{Tick: at(3), Next: at(27)}
	paused := history.Pause{Active: true}
	request := history.Request{Version: 1, Tick: at(3), Attempt: 1}
	attempt := func(n int, r history.Run) history.Run { r.Attempt, r.Rerun = n, n; return r }

	start := func(r Rules, now float64, h history.History, earlier Record) Decision {
		return r.Start(at(now), &h, earlier)
	}
	after := func(r Rules, now float64) Decision { d, _ := r.After(at(now), at(3)); return d }
	again := func(r Rules, now float64, last history.Run, e history.Entries) Decision {
		e.History = ran(3, last)
		return r.Again(at(now), at(3), &e)
	}
	var unasked history.Entries
	asked := history.Entries{Actions: history.Actions{Request: request}}
	againIn := func(r Rules, h history.History, p history.Pause) Decision {
		return r.Again(at(6), at(3), &history.Entries{History: h, Pause: p})
	}
	superseded := ran(3, failure)
	superseded.SetLast(history.Run{Tick: at(5), Started: at(5), Attempt: 1, Outcome: history.Succeeded})

	for _, c := range []struct {
		situation string
		got       Decision
		want      string
	}{
		{"first deployment", start(plain, 12, none, Record{}), "skip 3: not due"},
		{"first deployment, second node", start(plain, 13, deployed(none, 3, 12), Record{}), "skip 3: not due"},
		{"first deployment of a period", start(periodic, 12, none, Record{}), "run 3"},
		{"edited plan", start(plain, 28, ran(5, success), Record{}), "skip 27: not due"},
		{"edited plan, history expired", start(plain, 28, none, Record{Tick: at(3), Next: at(15)}), "skip 27: not due"},
		{"rollback", start(plain, 36, ran(29, success), record), "skip 27: not due"},
		{"rollback, old history", start(plain, 36, withoutPeriod(ran(29, success)), record), "skip 27: not due"},

		{"downtime", start(plain, 80, ran(3, success), Record{}), "run 75"},
		{"downtime, old history", start(plain, 80, withoutPeriod(ran(3, success)), record), "run 75"},
		{"downtime at the next tick, old history", start(plain, 28, withoutPeriod(ran(3, success)), Record{}), "run 27"},
		{"downtime, history expired", start(plain, 250, none, record), "run 243"},
		{"downtime at the first tick", start(plain, 28, deployed(none, 3, 12), Record{}), "run 27"},
		{"downtime after an edit", start(plain, 52, deployed(ran(5, success), 3, 12), Record{}), "run 51"},
		{"downtime, SkipMissed", start(skipping, 28, ran(3, success), record), "skip 27: missed"},

		{"deployment within the jitter, SkipMissed", start(spread, 28, ran(3, success), record), "run 27"},
		{"deployment after the jitter, SkipMissed", start(spread, 29, ran(3, success), record), "skip 27: missed"},
		{"first deployment within the jitter, SkipMissed", start(spread, 28, none, Record{}), "skip 27: not due"},

		{"short run", after(plain, 4), "wait 27 until 27"},
		{"long run", after(plain, 60), "run 51"},
		{"long run, SkipMissed", after(skipping, 60), "skip 51: missed"},

		{"error", again(plain, 4, failure, unasked), "skip 3: failed"},
		{"error, first retry", again(retrying, 3.25, failure, unasked), "run 3 as attempt 2"},
		{"error, second retry", again(retrying, 3.25, attempt(2, failure), unasked), "wait 3 until 3.5"},
		{"error, no retry left", again(retrying, 9, attempt(3, failure), unasked), "skip 3: failed"},
		{"error, an edited plan has run a later tick", againIn(retrying, superseded, history.Pause{}), "skip 3: failed"},
		{"MaxHold", again(retrying, 9, history.Run{Outcome: history.Failed, Final: true}, unasked), "skip 3: failed"},

		{"death, restart", start(plain, 4, ran(3, death), Record{}), "run 3"},
		{"death, restart, SkipMissed", start(skipping, 4, ran(3, death), Record{}), "skip 3: missed"},
		{"start during a run, SkipMissed", start(skipping, 4, ran(3, running), Record{}), "run 3"},
		{"death after the record", again(plain, 4, death, unasked), "skip 3: unknown"},
		{"death, paused", again(plain, 4, death, history.Entries{Pause: paused}), "skip 3: paused"},

		{"missed", againIn(plain, skipped(history.Missed), history.Pause{}), "skip 3: skipped"},
		{"missed, paused since", againIn(plain, skipped(history.Missed), history.Pause{Active: true, Since: at(5)}), "skip 3: paused"},
		{"skipped in a pause that is forgotten", againIn(plain, skipped(history.Paused), history.Pause{}), "skip 3: paused"},

		{"request", again(plain, 4, failure, asked), "run 3 as attempt 2"},
		{"request, served", again(plain, 4, attempt(2, failure), asked), "skip 3: failed"},
		{"request, its node has died", again(plain, 4, attempt(2, death), asked), "run 3 as attempt 2"},
		{"request, lapsed", again(jittered, 27, failure, asked), "skip 3: failed"},
		{"request, success reported late", again(plain, 4, success, asked), "skip 3: succeeded"},
		{"request, paused", again(plain, 4, failure, history.Entries{Actions: history.Actions{Request: request}, Pause: paused}), "skip 3: failed"},
	} {
		if got := describe(c.got); got != c.want {
			t.Errorf("%s: got %q, want %q", c.situation, got, c.want)
		}
	}
}

// Each row is decided for Run, RunTick and Try. It has one result if they agree, and otherwise one for each.
func TestAdmission(t *testing.T) {
	var plain Rules
	skipping := Rules{SkipMissed: true}
	jittered := Rules{Jitter: 2 * time.Hour}

	none := &history.History{}
	died, succeeded, earlier := new(ran(3, death)), new(ran(3, success)), new(ran(-21, success))
	paused := history.Pause{Active: true}
	resumed := history.Pause{Past: []history.Span{{From: at(2), Until: at(4)}}}
	// edited is a history in which a plan whose records last four hours has run from one hour to another.
	edited := func(from, to float64) *history.History {
		lifetime := history.Lifetime{First: at(from), Last: at(to), Keep: 4 * time.Hour}
		return &history.History{Version: 1, Records: []history.Lifetime{lifetime}}
	}
	// old is a history without lifetimes, in which a node has run the given number of hourly ticks, from the hour 4 on.
	old := func(runs int, skips ...history.Skip) *history.History {
		h := &history.History{Version: 1, Skips: skips, Period: history.Period{Tick: at(float64(3 + runs))}}
		for i := range runs {
			h.SetLast(history.Run{Tick: at(float64(4 + i)), Started: at(float64(4 + i)), Outcome: history.Succeeded})
		}
		return h
	}
	// ahead is a history without lifetimes, with ten earlier runs. The first ones are of a node whose clock was a year ahead.
	ahead := func(runs int) *history.History {
		h := old(0)
		for i := range 10 {
			tick := at(float64(i - 10))
			if i < runs {
				tick = tick.AddDate(1, 0, 0)
			}
			h.SetLast(history.Run{Tick: tick, Started: tick, Outcome: history.Succeeded})
		}
		return h
	}
	died.Version, succeeded.Version, earlier.Version = 1, 1, 1
	lostAtItsEnd := new(withoutPeriod(ran(3, history.Run{Outcome: history.Lost, Final: true})))
	rerunDied := new(withoutPeriod(ran(3, history.Run{Outcome: history.Died, Attempt: 2, Rerun: 2})))
	onlyCounted := &history.History{Version: 1, Unfinished: []history.Count{{Tick: at(3), Starts: 1}}}
	// late is a call at the hour 61, for a job that is paused since another hour.
	late := func(h history.History, pausedAt float64) Claim {
		return Claim{Called: at(61), History: &h, Pause: history.Pause{Active: true, Since: at(pausedAt)}}
	}

	type decide func(Rules, Claim) Decision
	admit := func(now float64) decide { return func(r Rules, c Claim) Decision { return r.Admit(at(now), c) } }
	blocked := Rules.Blocked

	for _, c := range []struct {
		situation string
		rules     Rules
		decide    decide
		claim     Claim // of the tick 3, called at that time by default
		want      string
	}{
		{"on time", plain, admit(3), Claim{}, "run 3"},
		{"outage", skipping, admit(15), Claim{Retried: true}, "run 3"},
		{"outage beyond the next tick", plain, admit(28), Claim{Retried: true, History: earlier},
			"skip 3: missed, recorded | skip 3: missed | run 3"},
		{"outage within the next tick's jitter", jittered, admit(28), Claim{Retried: true, History: earlier},
			"run 3 | skip 3: missed | run 3"},
		{"earlier run beyond the next tick", plain, admit(28), Claim{Waited: true, History: earlier},
			"skip 3: missed, recorded | skip 3: missed | run 3"},
		{"slow backend beyond the next tick, SkipMissed", skipping, admit(28), Claim{History: earlier},
			"skip 3: missed, recorded | skip 3: missed | run 3"},
		{"slot just before the next tick", skipping, admit(27.0001), Claim{Called: at(27).Add(-time.Millisecond),
			RoundTrip: time.Second}, "run 3"},
		{"slow backend beyond the next tick", plain, admit(28), Claim{History: earlier}, "run 3 | skip 3: missed | run 3"},
		{"call just before the next tick", plain, admit(27), Claim{Called: at(27).Add(-time.Millisecond)}, "run 3"},
		{"call after the next tick", plain, admit(99), Claim{Called: at(98), History: new(ran(75, success))}, "run 3"},
		{"call after the next tick, outage", plain, admit(99), Claim{Called: at(98), Retried: true},
			"skip 3: missed, recorded | run 3 | run 3"},

		{"late takeover", plain, admit(28), Claim{Retried: true, History: died}, "run 3"},
		{"late takeover, SkipMissed", skipping, admit(28), Claim{Retried: true, History: died},
			"skip 3: missed, recorded | run 3 | run 3"},
		{"late takeover without a history", plain, admit(28), Claim{Inherited: true, Waited: true, History: none}, "run 3"},
		{"the other holder has not begun", plain, admit(28), Claim{Inherited: true, History: earlier},
			"skip 3: missed, recorded | skip 3: missed | run 3"},
		{"takeover after 30 ticks", plain, admit(725), Claim{History: died}, "skip 3: too old"},

		{"record deleted", plain, admit(9), Claim{History: succeeded}, "run 3"},
		{"record expired", plain, admit(724), Claim{Called: at(724)}, "skip 3: too old"},
		{"edited plan, record expired", plain, admit(9), Claim{History: edited(0, 8)}, "skip 3: too old"},
		{"edited plan, record would exist", plain, admit(6.9), Claim{History: edited(0, 6)}, "run 3"},
		{"edited plan, after its last run", plain, admit(9), Claim{History: edited(0, 2)}, "run 3"},
		{"edited plan, before its first run", plain, admit(9), Claim{History: edited(4, 8)}, "run 3"},
		{"no period, succeeded", plain, admit(9), Claim{History: new(withoutPeriod(*succeeded))}, "skip 3: too old"},
		{"no period, died", plain, admit(9), Claim{History: new(withoutPeriod(*died))}, "run 3"},
		{"no period, returned nil after a loss", plain, admit(9), Claim{History: lostAtItsEnd}, "skip 3: too old"},
		{"no period, a rerun has died", plain, admit(9), Claim{History: rerunDied}, "skip 3: too old"},
		{"no lifetimes, all runs listed", plain, admit(20), Claim{History: old(9)}, "run 3"},
		{"no lifetimes, run not listed", plain, admit(20), Claim{History: old(12)}, "skip 3: too old"},
		{"no lifetimes, skipped", plain, admit(20), Claim{History: old(12, history.Skip{First: at(3), Last: at(3)})},
			"run 3"},
		{"no lifetimes, one run with a wrong clock", plain, admit(3), Claim{History: ahead(1)}, "run 3"},
		{"no lifetimes, all runs with a wrong clock", plain, admit(3), Claim{History: ahead(10)}, "run 3"},
		{"no lifetimes, wrong clock, run not listed", plain, admit(3), Claim{Tick: at(-21), Called: at(3),
			History: ahead(1)}, "skip -21: too old"},

		{"pause", plain, admit(3), Claim{Pause: paused}, "skip 3: paused, recorded"},
		{"tick of an ended pause", plain, admit(5), Claim{Pause: resumed}, "skip 3: paused, recorded"},
		{"tick after a pause", plain, admit(27), Claim{Tick: at(27), Pause: resumed}, "run 27"},
		{"pause, backfill", plain, admit(61), late(deployed(*none, 3, 59), 60),
			"skip 3: paused, recorded | skip 3: paused | skip 3: paused, recorded"},
		{"pause, first call after an edit", plain, admit(61), late(deployed(*none, 5, 59), 60), "skip 3: paused, recorded"},
		{"pause since before the tick", plain, admit(61), late(deployed(*none, 3, 59), 2), "skip 3: paused, recorded"},
		{"pause, the job waits for the tick", plain, admit(61), late(deployed(*none, 3, 2), 60), "skip 3: paused, recorded"},
		{"pause, the tick was missed", plain, admit(61), late(skipped(history.Missed), 60), "skip 3: paused, recorded"},

		{"mutex held", plain, blocked, Claim{History: earlier}, "wait 3 until 27"},
		{"mutex held, jitter", jittered, blocked, Claim{}, "wait 3 until 29 | wait 3 until 27 | wait 3 until 27"},
		{"mutex held, SkipMissed", skipping, blocked, Claim{History: none}, "skip 3: overlap, recorded"},
		{"mutex held, SkipMissed, history not read", skipping, blocked, Claim{},
			"skip 3: overlap, recorded | skip 3: overlap | skip 3: overlap"},
		{"mutex held, SkipMissed, rerun", skipping, blocked, Claim{Rerun: 2}, "skip 3: overlap"},
		{"mutex held, ticks closer than a handover", plain, blocked, Claim{RoundTrip: 5 * time.Hour},
			"skip 3: overlap, recorded | wait 3 until 27 | wait 3 until 27"},
		{"mutex held, takeover", skipping, blocked, Claim{History: died}, "wait 3"},
		{"mutex held, takeover of a run that is not listed", skipping, blocked, Claim{History: onlyCounted}, "wait 3"},
		{"mutex held, the other holder has not begun", skipping, blocked, Claim{Inherited: true, History: earlier},
			"wait 3 until 27"},
	} {
		c.claim.Tick = cmp.Or(c.claim.Tick, at(3))
		c.claim.Called = cmp.Or(c.claim.Called, c.claim.Tick)
		c.rules.Plan = daily(3)
		var results []string
		for _, caller := range []history.Caller{history.ByRun, history.ByRunTick, history.ByTry} {
			c.rules.Caller = caller
			results = append(results, describe(c.decide(c.rules, c.claim)))
		}
		if results[0] == results[1] && results[1] == results[2] {
			results = results[:1]
		}
		if got := strings.Join(results, " | "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.situation, got, c.want)
		}
	}
}

func TestAttempts(t *testing.T) {
	for _, c := range []struct {
		last history.Run
		want string
	}{
		{death, "2 running"},
		{history.Run{Outcome: history.Died, Attempt: 2}, "2 failed"},
		{history.Run{Outcome: history.Interrupted}, "1 running"},
		{success, "1 succeeded"}, // only its record is missing
		{failure, "1 failed"},
	} {
		h := ran(3, c.last)
		r := Rules{Attempts: 2}.Attempt(history.Run{Tick: at(3), Outcome: history.Running}, &h, nil)
		if got := fmt.Sprint(r.Attempt, " ", r.Outcome); got != c.want {
			t.Errorf("after %+v: got %q, want %q", c.last, got, c.want)
		}
	}
}

// The number of an attempt names a rerun, so no two runs of a tick may have the same.
func TestAttemptsAreNumberedAcrossReruns(t *testing.T) {
	deleted := ran(3, success)
	deleted.Unfinished = nil
	unlisted := ran(3, death)
	unlisted.Last = nil
	// The outcome of the first attempt has arrived after that of the rerun.
	reordered := ran(3, failure)
	reordered.Unfinished = []history.Count{{Tick: at(3), Rerun: 2, Starts: 1}}

	for _, c := range []struct {
		situation string
		history   history.History
		rerun     int
		want      string
	}{
		{"its record was deleted", deleted, 0, "2 running"},
		{"its record was deleted, and a rerun has died", ran(3, history.Run{Outcome: history.Died, Attempt: 2, Rerun: 2}), 0, "3 running"},
		{"the run that has died is no longer listed", unlisted, 0, "2 running"},
		{"a rerun has died, and another run is listed last", reordered, 2, "3 running"},
	} {
		r := Rules{Attempts: 2}.Attempt(history.Run{Tick: at(3), Rerun: c.rerun, Outcome: history.Running}, &c.history, nil)
		if got := fmt.Sprint(r.Attempt, " ", r.Outcome); got != c.want {
			t.Errorf("%s: got %q, want %q", c.situation, got, c.want)
		}
	}
}

// After an outage, a takeover waits for the record of such a run.
func TestRunLacksItsOutcomeUntilItIsRecorded(t *testing.T) {
	for last, want := range map[history.Run]bool{running: true, death: true, {Outcome: history.Died, Final: true}: false, failure: false} {
		h := ran(3, last)
		for _, c := range []Claim{{Tick: at(3), History: &h}, {Tick: at(3), Resumed: true, Entries: &history.Entries{History: h}}} {
			if got := c.LacksOutcome(); got != want {
				t.Errorf("%s, final %v, resumed %v: got %v", last.Outcome, last.Final, c.Resumed, got)
			}
		}
	}
}

func TestNodeReadsTheHistoryIfItsTickMayHaveHadARun(t *testing.T) {
	for _, c := range []struct {
		age       time.Duration
		inherited bool
		want      Evidence
	}{
		{0, false, Nothing},
		{0, true, HistoryIfAtHand},
		{time.Minute, false, HistoryIfAtHand},
		{2 * time.Hour, false, History},
	} {
		if got := (Rules{Plan: daily(3)}).NeedsToAdmit(at(3).Add(c.age), Claim{Tick: at(3), Inherited: c.inherited}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOnlyANodeOfRunPlansARetry(t *testing.T) {
	for caller, want := range map[history.Caller]time.Time{history.ByRun: at(4), history.ByRunTick: {}} {
		rules := Rules{Caller: caller, Plan: daily(3), Retries: 1, RetryDelay: time.Hour}
		if got := rules.PlannedRetry(*ran(3, failure).Last); !got.Equal(want) {
			t.Errorf("%q: got %v, want %v", caller, got, want)
		}
	}
}
