package compat

import (
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

const day = 24 * time.Hour

// wantCall fails the test unless the result of the call q begins with want. The result of a run is "ran".
func (p pair) wantCall(from *peer, q request, want, situation string) {
	p.Helper()
	q.Op, q.Name = "call", p.name
	r := from.do(q)
	switch {
	case r.Ran && want != "ran":
		p.Fatalf("VIOLATION: the %s process ran %s", from.label, situation)
	case !r.Ran && !strings.HasPrefix(r.Value, want):
		p.Fatalf("%s: the %s process got %q, want %q", situation, from.label, r.Value, want)
	}
}

// dailyTick is the call for a tick of a job that runs at midnight in UTC.
func dailyTick(today time.Time, daysAgo time.Duration) request {
	return request{Value: "0 0 * * *", Token: today.Add(-daysAgo * day).Unix()}
}

// localTick is the call for a tick of a job that runs at midnight in the zone of its nodes.
func localTick(today time.Time, hoursEast int, daysAgo time.Duration) request {
	tick := today.Add(-daysAgo*day - time.Duration(hoursEast)*time.Hour)
	return request{Value: "CRON_TZ=Local 0 0 * * *", Permits: hoursEast, Token: tick.Unix()}
}

// otherZone is the result of a call from another zone than the job's.
const otherZone = "invalid"

// callsShareTicks checks that each tick succeeds once while the versions take turns in writing the history.
func callsShareTicks(p pair) {
	today := time.Now().Truncate(day)
	daysAgo := func(n time.Duration) request { return dailyTick(today, n) }
	p.wantCall(p.first, daysAgo(3), "ran", "the first tick")
	p.wantCall(p.second, daysAgo(3), "succeeded", "a tick that has succeeded")

	interrupted := daysAgo(1)
	interrupted.Kind = "interrupt"
	p.wantCall(p.first, interrupted, "ran", "a later tick")
	p.wantCall(p.second, daysAgo(1), "ran", "the takeover of an interrupted run")
	p.wantCall(p.first, daysAgo(1), "succeeded", "a tick that was taken over")

	p.wantCall(p.first, daysAgo(0), "ran", "the latest tick")
	p.wantCall(p.second, daysAgo(2), "ran", "a tick that was left out")
	for n := range time.Duration(4) {
		p.wantCall(p.first, daysAgo(n), "succeeded", "a tick again")
		p.wantCall(p.second, daysAgo(n), "succeeded", "a tick again")
	}
}

// zoneIsShared checks that each version reads the zone that the other has recorded, also after a renewal.
func zoneIsShared(p pair) {
	today := time.Now().Truncate(day)
	in := func(hoursEast int, daysAgo time.Duration) request { return localTick(today, hoursEast, daysAgo) }
	p.wantCall(p.first, in(9, 1), "ran", "the first tick")
	p.wantCall(p.second, in(2, 1), otherZone, "a tick of another zone")
	p.wantCall(p.second, in(9, 1), "succeeded", "a tick that has succeeded")
	p.wantCall(p.second, in(9, 0), "ran", "the next tick")
	p.wantCall(p.first, in(2, 0), otherZone, "a tick of another zone")
	p.wantCall(p.first, in(9, 0), "succeeded", "a tick that has succeeded")
}

// rerunIsShared checks that one request gives one run, whichever version makes it and whichever serves it.
func rerunIsShared(p pair) {
	call := request{Op: "run-tick", Name: p.name}
	wantRuns := func(want int, situation string) {
		p.Helper()
		runs := 0
		for _, from := range []*peer{p.second, p.first, p.second} {
			if from.do(call).Ran {
				runs++
			}
		}
		if runs != want {
			p.Fatalf("%s%s: %d runs, want %d", testkit.ViolationIf(runs > want), situation, runs, want)
		}
	}

	wantRuns(2, "a tick and its retry")
	for i, operator := range []*peer{p.first, p.second} {
		operator.do(request{Op: "rerun", Name: p.name, Token: int64(2 + i)})
		wantRuns(1, "a request of the "+operator.label+" process")
	}
}

// nodesShareTicks checks that no tick succeeds twice while a node of each version runs the job, and requests reruns.
//
// A rerun starts only while no tick is due, so a job whose ticks take its whole period has none. That period depends on the
// backend and the machine. So each round without a rerun is followed by a job with twice the period.
func nodesShareTicks(p pair) {
	const ticksPerRound = 6
	begin, reruns := time.Now(), 0
	for period := 500 * time.Millisecond; reruns == 0; period *= 2 {
		if time.Since(begin) > timeout {
			p.Fatalf("no rerun has succeeded, even with a period of %v", period/2)
		}
		name := newName()
		for _, node := range []*peer{p.first, p.second} {
			node.start(request{Op: "serve-job", Name: name, TTL: period, Wait: ticksPerRound * period})
		}
		reruns = countReruns(p.T, p.first.result().Value+p.second.result().Value)
	}
}

// countReruns checks that no tick has succeeded twice in the results of serve-job, and counts the later attempts.
func countReruns(t *testing.T, results string) (reruns int) {
	successes := map[string]int{}
	for line := range strings.Lines(results) {
		tick, attempt, _ := strings.Cut(strings.TrimSpace(line), " ")
		if successes[tick]++; successes[tick] > 1 {
			t.Fatalf("VIOLATION: the tick %s has succeeded again, in attempt %s", tick, attempt)
		}
		if attempt != "1" {
			reruns++
		}
	}
	return reruns
}

// A node of the latest release knows only the last 100 outstanding ticks, and drops the others from the history.
func TestProcessesShareALongBacklog(t *testing.T) {
	t.Parallel()
	const period, missed = 40 * time.Millisecond, 150
	l := layout{driver: "redis", address: redistest.Start(t).URL}
	eachDirection(t, latest.tree(t), func(t *testing.T, first, second *tree) {
		a, b := l.connect(t, first, longTTL), l.connect(t, second, longTTL)
		serve := request{Op: "serve-job", Name: newName(), TTL: period, Wait: 10 * period}
		successes := a.do(serve).Value
		time.Sleep(missed * period)
		successes += a.do(serve).Value

		serve.Wait = 100 * period
		a.start(serve)
		b.start(serve)
		if countReruns(t, successes+a.result().Value+b.result().Value) == 0 {
			t.Error("no rerun has succeeded")
		}
	})
}
