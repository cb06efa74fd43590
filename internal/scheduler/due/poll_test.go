package due

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

func TestFirstPoll(t *testing.T) {
	rules := Rules{Plan: daily(3), Jitter: time.Minute, Retries: 1}
	now := at(3).Add(time.Second)
	afterJitter := at(3).Add(time.Minute + startAllowance)
	firstFailure, secondFailure := *ran(3, failure).Last, *ran(3, failure).Last
	secondFailure.Attempt = 2

	for _, c := range []struct {
		situation      string
		latest         Latest
		expectsRequest bool
		at             time.Time
		readHistory    bool
	}{
		{"it has missed the tick", Latest{Skipped: Missed}, true, afterJitter, true},
		{"a run has blocked the tick", Latest{Skipped: Overlap}, true, afterJitter, true},
		{"the job is paused", Latest{Skipped: Paused}, false, now.Add(PollInterval), true},
		{"another node has had the tick", Latest{}, false, now.Add(PollInterval), true},
		{"its run has succeeded", Latest{Run: success}, false, time.Time{}, false},
		{"likewise, but another tick can be rerun", Latest{Run: success}, true, now, false},
		{"its run has a retry", Latest{Run: firstFailure}, false, now, false},
		{"its run has no retry", Latest{Run: secondFailure}, false, now.Add(PollInterval), true},
	} {
		c.latest.Tick = at(3)
		if got, readHistory := rules.FirstPoll(now, c.latest, c.expectsRequest); !got.Equal(c.at) || readHistory != c.readHistory {
			t.Errorf("%s: got %v and %v, want %v and %v", c.situation, got, readHistory, c.at, c.readHistory)
		}
	}
}

func TestChecksBecomeRarerUntilTheNextTick(t *testing.T) {
	var p Polls
	for range 2 {
		now := at(3)
		p.Begin(now, now.Add(time.Second))
		if p.Next() != now.Add(time.Second) || p.StartPoll(p.Next()) {
			t.Fatalf("the first poll is a check, or at %v", p.Next())
		}
		p.OnSuccess(time.Time{})

		for _, minutes := range []time.Duration{5, 10, 20, 40, 60, 60} {
			now = now.Add(minutes * time.Minute)
			if next := p.Next(); next != now || !p.StartPoll(now) {
				t.Fatalf("the next poll is at %v, want a check at %v", next, now)
			}
		}
	}
}

func TestWhichPollsAreRepeated(t *testing.T) {
	now := at(3)
	for _, c := range []struct {
		situation   string
		planned     time.Time
		lockWasHeld bool
		want        bool
	}{
		{"a poll has failed", now, false, true},
		{"a poll has found a lock held", now, true, true},
		{"a check has failed", time.Time{}, false, false},
		{"a check has found a lock held", time.Time{}, true, true},
	} {
		var p Polls
		p.Begin(now, c.planned)
		got := p.OnFailure(now, c.lockWasHeld)
		if isSoon := p.Next().Sub(now) <= 2*firstRepoll; got != c.want || isSoon != c.want {
			t.Errorf("%s: got %v and the next poll at %v, want %v", c.situation, got, p.Next(), c.want)
		}
	}
}

func TestDelayOfARepeatedPollDoublesUntilOneSucceeds(t *testing.T) {
	var p Polls
	now := at(3)
	p.Begin(now, now)
	for range 2 {
		for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 40, 40} {
			p.OnFailure(now, false)
			least, most := min(seconds*time.Second/2, PollInterval), min(seconds*time.Second*3/2, PollInterval)
			if delay := p.Next().Sub(now); delay < least || delay > most {
				t.Errorf("a delay of %v, want %v to %v", delay, least, most)
			}
		}
		p.OnSuccess(now)
	}
}

func TestIdleNodePollsOnlyWhileItExpectsAChange(t *testing.T) {
	now := at(4)
	poll := now.Add(PollInterval)
	// The tick before the latest has failed, and a pause delays its rerun.
	delayed := history.Entries{History: ran(-21, failure), Pause: history.Pause{Active: true},
		Requests: []history.Request{{Version: now.UnixMicro(), Tick: at(-21), Attempt: 1}}}
	delayed.History.SetLast(*ran(3, success).Last)

	for _, c := range []struct {
		situation           string
		entries             history.Entries
		notified, otherwise time.Time
	}{
		{"success", history.Entries{History: ran(3, success)}, time.Time{}, time.Time{}},
		{"failure", history.Entries{History: ran(3, failure)}, time.Time{}, poll},
		{"no node has reported the tick", history.Entries{History: deployed(history.History{}, 3, 2)}, poll, poll},
		{"paused rerun", delayed, time.Time{}, poll},
		{"death", history.Entries{History: ran(3, death)}, poll, poll},
	} {
		for isNotified, want := range map[bool]time.Time{true: c.notified, false: c.otherwise} {
			if got := (Rules{Plan: daily(3)}).NextPoll(now, c.entries, at(3), isNotified); !got.Equal(want) {
				t.Errorf("%s, notified %v: got %v, want %v", c.situation, isNotified, got, want)
			}
		}
	}
}
