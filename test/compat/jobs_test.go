package compat

import "testing"

// actionsRepeatNoTick checks that no recorded tick runs again unasked beside a release that knows neither reruns nor
// pauses, and that drops the new fields of the history whenever one of its nodes starts.
func actionsRepeatNoTick(t *testing.T, l layout, release *tree) {
	old, now := l.connect(t, release, longTTL), l.connect(t, workingTree(t), longTTL)
	name := newName()
	runs := func(p *peer, op, what string) {
		t.Helper()
		if r := p.do(request{Op: op, Name: name}); !r.Ran {
			t.Fatalf("the %s process did not run %s: %s", p.label, what, r.Value)
		}
	}
	idles := func(p *peer, op, when string) string {
		t.Helper()
		r := p.do(request{Op: op, Name: name, Wait: 2 * moment})
		if r.Ran {
			t.Fatalf("VIOLATION: %s, the %s process ran the tick (%s)", when, p.label, op)
		}
		return r.Value
	}
	allIdle := func(when, reason string) {
		t.Helper()
		idles(old, "node", when)
		if got := idles(now, "run-tick", when); got != reason {
			t.Errorf("%s, the tick is %q, want %q", when, got, reason)
		}
		idles(now, "node", when)
	}

	runs(old, "node", "the tick")
	allIdle("after a failure of the old process", "failed") // It does not say whether MaxHold was the cause.
	now.do(request{Op: "rerun", Name: name, Token: 1})
	idles(old, "node", "after a request")
	runs(now, "run-tick", "the rerun")
	allIdle("after the rerun", "failed")

	name = newName()
	runs(now, "node", "the tick")
	runs(now, "run-tick", "the retry")
	allIdle("after the retry", "failed")

	name = newName()
	now.do(request{Op: "pause", Name: name})
	idles(now, "run-tick", "during a pause")
	allIdle("after the skip", "paused")
	now.do(request{Op: "resume", Name: name})
	idles(old, "node", "after the pause")
	idles(now, "node", "after the pause")
}
