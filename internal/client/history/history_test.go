package history

import (
	"testing"
	"time"
)

// A node stores a success late, as after an outage. Its clock is behind that of the node that it has taken over from.
func TestLateOutcomeOfTheRunningAttemptIsTheLast(t *testing.T) {
	tick := time.Date(2030, 1, 31, 3, 0, 0, 0, time.UTC)
	var h History
	h.SetLast(Run{Hold: "first", Tick: tick, Started: tick.Add(time.Second), Attempt: 1, Outcome: Interrupted})
	h.Success = &Run{Hold: "earlier", Started: tick.Add(time.Second), Outcome: Succeeded}
	run := Run{Hold: "second", Tick: tick, Started: tick, Attempt: 1, Outcome: Running}
	h.Start(run)

	late := End{Run: run, Recorded: true}
	late.Outcome = Succeeded
	h.Add(late)
	if s := h.Status(tick, tick.Add(time.Hour)); s.Outcome != Succeeded || h.Running != nil || !h.Success.Is(&run) {
		t.Errorf("the tick is %s, and the running attempt is %v", s.Outcome, h.Running)
	}
}
