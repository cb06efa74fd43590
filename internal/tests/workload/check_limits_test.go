package workload

import (
	"testing"
	"time"
)

// Each case lets a call take exactly as long as docs/reference/guarantees.md allows, and then a little longer.
func TestEveryOperationHasTimeLimits(t *testing.T) {
	mutex := []Lock{{Kind: Exclusive, Name: mutexName}}
	once := []Lock{{Kind: Once, Name: mutexName}}
	leader := []Lock{{Kind: Leader, Name: mutexName}}
	job := []Lock{jobMutex}

	acquiring := func(c *Call, d time.Duration) { c.Answered = c.Began + d }
	cancelling := func(c *Call, d time.Duration) {
		c.Cancelled = c.Ended
		c.Answered = c.Cancelled + d
	}
	releasing := func(c *Call, d time.Duration) {
		c.Cancelled = c.Answered
		c.Ended = c.Leases[len(c.Leases)-1].Done + d
	}
	cases := map[string]struct {
		step    Step
		prolong func(*Call, time.Duration)
		seconds time.Duration
	}{
		"TryLock":            {Step{Do: "lock", Locks: mutex, Try: true}, acquiring, 2},
		"TryLock of All":     {Step{Do: "all", Locks: segments, Try: true}, acquiring, 20},
		"TryAny":             {Step{Do: "striped", Locks: segments, Try: true}, acquiring, 4},
		"Schedule.Try":       {Step{Do: "turn", Locks: job}, acquiring, 15},
		"Wait of Lock":       {Step{Do: "lock", Locks: mutex, Wait: second}, acquiring, 1},
		"Wait of Once":       {Step{Do: "once", Locks: once, Wait: second}, acquiring, 1},
		"Wait of All":        {Step{Do: "all", Locks: segments, Wait: second}, acquiring, 7},
		"Wait of Any":        {Step{Do: "striped", Locks: segments, Wait: second}, acquiring, 5},
		"cancelled Lock":     {Step{Do: "lock", Locks: mutex}, cancelling, 0},
		"cancelled All":      {Step{Do: "all", Locks: segments}, cancelling, 6},
		"cancelled election": {Step{Do: "elect", Locks: leader}, cancelling, 0},
		"cancelled Inspect":  {Step{Do: "inspect", Locks: mutex}, cancelling, 0},
		"end of Do":          {Step{Do: "lock", Locks: mutex, Callback: true}, releasing, 3},
		"end of Once":        {Step{Do: "once", Locks: once}, releasing, 3},
		"end of a job":       {Step{Do: "schedule", Locks: job}, releasing, 9},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			h := record(t, c.step)
			c.prolong(h.Calls[0], c.seconds*time.Second)
			expect(t, h, "time-limit", false)
			c.prolong(h.Calls[0], c.seconds*time.Second+10*time.Millisecond)
			expect(t, h, "time-limit", true)
		})
	}
}

// A call that has ended does not let Close wait for the rest of its TTL.
func TestCloseWaitsForEachCallAtMostItsTTL(t *testing.T) {
	locks := []Lock{{Kind: Exclusive, Name: mutexName}}
	h := record(t, Step{Do: "lock", Locks: locks, TTL: 2 * second}, Step{Do: "lock", Locks: locks, TTL: 30 * second})
	stuck := h.Calls[0]
	h.Calls[1].Process = stuck.Process
	p := stuck.Process
	p.Exiting = max(stuck.Ended, h.Calls[1].Ended)
	stuck.Ended += time.Hour
	stuck.Leases[0].Done += time.Hour
	closing := &Call{Step: &Step{Do: "close", TTL: 30 * second}, Process: p, Began: p.Exiting, Ended: stuck.Ended}
	h.Calls = append(h.Calls, closing)

	p.Exited = p.Exiting + 2*time.Second + closeLimit
	expect(t, h, "time-limit", false)
	p.Exited += 10 * time.Millisecond
	expect(t, h, "time-limit", true)
}
