package due

import (
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/client/history"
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
	h.Start(r)
	if r.Outcome != history.Running {
		h.Add(history.End{Run: r})
	}
	return h
}

// byOldNode returns h without the period, as a node of e5246f07 writes it.
func byOldNode(h history.History) history.History {
	return history.History{Last: h.Last, Success: h.Success, Next: h.Next}
}

var (
	success = history.Run{Outcome: history.Succeeded, Final: true}
	failure = history.Run{Outcome: history.Failed, Final: true, Retryable: true}
	death   = history.Run{Outcome: history.Died}
	running = history.Run{Outcome: history.Running}
)

// The table of docs/elections-and-jobs.md follows this one. The ticks are at the hours 3, 27, 51 and so on.
func TestDecisions(t *testing.T) {
	plain := Rules{Plan: daily(3), Attempts: 2}
	periodic, skipping, jittered, retrying := plain, plain, plain, plain
	periodic.Periodic = true
	skipping.SkipMissed = true
	jittered.Jitter = 2 * time.Hour
	retrying.Retries, retrying.RetryDelay = 2, 15*time.Minute

	var none history.History
	record := Record{Tick: at(3), Next: at(27)}
	paused := history.Pause{Active: true}
	resumed := history.Pause{Past: []history.Span{{From: at(2), Until: at(4)}}}
	request := history.Request{Tick: at(3), Attempt: 1}
	attempt := func(n int, r history.Run) history.Run { r.Attempt, r.Rerun = n, n; return r }

	start := func(r Rules, now float64, h history.History, earlier Record) Decision {
		return r.Start(at(now), &h, earlier)
	}
	after := func(r Rules, now float64) Decision { d, _ := r.After(at(now), at(3)); return d }
	claimed := func(tick, now float64, p history.Pause) Decision {
		return plain.Claimed(at(now), Claim{Tick: at(tick), Keep: 721 * time.Hour, Pause: p})
	}
	again := func(r Rules, now float64, last history.Run, e history.Entries) Decision {
		e.History = ran(3, last)
		return r.Again(at(now), at(3), &e)
	}
	var unasked history.Entries
	asked := history.Entries{Request: request}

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
		{"edited plan, shared tick", start(plain, 12, byOldNode(ran(3, success)), Record{}), "skip 3: not due"},
		{"rollback", start(plain, 36, ran(29, success), record), "skip 27: not due"},
		{"rollback, old history", start(plain, 36, byOldNode(ran(29, success)), record), "skip 27: not due"},

		{"downtime", start(plain, 80, ran(3, success), Record{}), "run 75"},
		{"downtime, old history", start(plain, 80, byOldNode(ran(3, success)), record), "run 75"},
		{"downtime, history expired", start(plain, 250, none, record), "run 243"},
		{"downtime at the first tick", start(plain, 28, deployed(none, 3, 12), Record{}), "run 27"},
		{"downtime after an edit", start(plain, 52, deployed(ran(5, success), 3, 12), Record{}), "run 51"},
		{"downtime, SkipMissed", start(skipping, 28, ran(3, success), record), "skip 27: missed"},

		{"outage", skipping.Acquired(at(15), Claim{Tick: at(3), Retried: true}), "run 3"},
		{"outage beyond the next tick", plain.Acquired(at(28), Claim{Tick: at(3), Retried: true}), "skip 3: missed"},
		{"outage within its jitter", jittered.Acquired(at(28), Claim{Tick: at(3), Retried: true}), "run 3"},

		{"short run", after(plain, 4), "wait 27 until 27"},
		{"long run", after(plain, 60), "run 51"},
		{"long run, SkipMissed", after(skipping, 60), "skip 51: missed"},
		{"long run elsewhere", plain.Blocked(Claim{Tick: at(27)}), "wait 27 until 51"},
		{"long run elsewhere, SkipMissed", skipping.Blocked(Claim{Tick: at(27)}), "skip 27: overlap"},

		{"error", again(plain, 4, failure, unasked), "skip 3: failed"},
		{"error, first retry", again(retrying, 3.25, failure, unasked), "run 3 as attempt 2"},
		{"error, second retry", again(retrying, 3.25, attempt(2, failure), unasked), "wait 3 until 3.5"},
		{"error, no retry left", again(retrying, 9, attempt(3, failure), unasked), "skip 3: failed"},
		{"MaxHold", again(retrying, 9, history.Run{Outcome: history.Failed, Final: true}, unasked), "skip 3: failed"},

		{"death, restart", start(plain, 4, ran(3, death), Record{}), "run 3"},
		{"death, restart, SkipMissed", start(skipping, 4, ran(3, death), Record{}), "skip 3: missed"},
		{"start during a run, SkipMissed", start(skipping, 4, ran(3, running), Record{}), "run 3"},
		{"takeover, mutex still held", skipping.Blocked(Claim{Tick: at(3), Takeover: true}), "wait 3"},
		{"late takeover", plain.Acquired(at(28), Claim{Tick: at(3), Takeover: true, Waited: true}), "run 3"},
		{"takeover after 30 ticks", claimed(3, 725, history.Pause{}), "skip 3: too old"},

		{"pause", claimed(3, 3, paused), "skip 3: paused"},
		{"pause behind a run", plain.Acquired(at(4), Claim{Tick: at(3), Pause: paused}), "skip 3: paused"},
		{"tick of an ended pause", claimed(3, 5, resumed), "skip 3: paused"},
		{"tick after a pause", claimed(27, 27, resumed), "run 27"},

		{"request", again(plain, 4, failure, asked), "run 3 as attempt 2"},
		{"request, served", again(plain, 4, attempt(2, failure), asked), "skip 3: failed"},
		{"request, its node has died", again(plain, 4, attempt(2, death), asked), "run 3 as attempt 2"},
		{"request, lapsed", again(jittered, 27, failure, asked), "skip 3: failed"},
		{"request, success reported late", again(plain, 4, success, asked), "skip 3: succeeded"},
		{"request, paused", again(plain, 4, failure, history.Entries{Request: request, Pause: paused}), "skip 3: failed"},
	} {
		if got := describe(c.got); got != c.want {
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
