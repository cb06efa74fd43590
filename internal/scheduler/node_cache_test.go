package scheduler

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

func TestNodeExpectsARequestOnlyIfItsHistoryIsFresh(t *testing.T) {
	var c entryCache
	for _, step := range []struct {
		event string
		apply func()
		want  bool
	}{
		{"its start", func() {}, false},
		{"its first write", func() { c.onStored(&history.History{}) }, true},
		{"a write that has failed", func() { c.onStored(nil) }, false},
		{"a poll", func() { c.onRead(history.Entries{}) }, false},
		{"a notification", c.invalidateActions, false},
		{"a write after that", func() { c.onStored(&history.History{}) }, true},
	} {
		step.apply()
		if got := c.expectsRequest(true); got != step.want {
			t.Errorf("after %s: got %v", step.event, got)
		}
	}
}

// With SkipMissed, a node takes over only a tick that it has seen running.
func TestWhichTickANodeHasSeenRunning(t *testing.T) {
	run := &history.Run{Tick: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	paused := history.Pause{Active: true}
	for situation, c := range map[string]struct {
		entries history.Entries
		want    time.Time
	}{
		"a run is in progress":     {history.Entries{History: history.History{Running: run}}, run.Tick},
		"a run has ended":          {history.Entries{History: history.History{Last: run}}, time.Time{}},
		"likewise, during a pause": {history.Entries{History: history.History{Last: run}, Pause: paused}, run.Tick},
		"a pause without a run":    {history.Entries{Pause: paused}, time.Time{}},
	} {
		var cache entryCache
		cache.onRead(c.entries)
		if !cache.seenRunning.Equal(c.want) {
			t.Errorf("%s: got %v, want %v", situation, cache.seenRunning, c.want)
		}
	}
}
