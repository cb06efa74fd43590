package run

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// lossPolicy is --on-loss.
type lossPolicy uint8

const (
	lossTerm lossPolicy = iota // a signal, and SIGKILL at the end of the grace period
	lossKill                   // SIGKILL only
	lossWarn                   // nothing but a message
)

// action is what a lossWatch tells the supervisor to do.
type action uint8

const (
	doNothing action = iota
	doSignal         // tell the command to end: the lease is lost, or is not being renewed and will be
	doKill           // kill it
	doWarn           // tell the user that the lease is lost
)

// lossWatch decides when to signal a command and when to kill it, so that it has ended before its lease's deadline. It
// reads no clock: the time is an argument of step.
//
// A lease that is not renewed ends at a known instant, so the command is signaled one grace period earlier. After a
// sudden loss (force-release, maximum hold) the command has the grace period or the time until that instant, whichever
// is shorter.
type lossWatch struct {
	policy lossPolicy
	grace  time.Duration // between doSignal and doKill
	lead   time.Duration // doKill comes this long before the deadline, since SIGKILL takes time too

	deadline driver.Instant // the last one known before the loss
	killAt   driver.Instant // set once the command was signaled
	signaled bool
	killed   bool
}

// leadOf returns the lead for a TTL. The lease's deadline is itself a tenth of the TTL before the backend's.
func leadOf(ttl time.Duration) time.Duration {
	return min(max(ttl/50, 5*time.Millisecond), 250*time.Millisecond)
}

// step takes the time, the lease's deadline and whether the lease is lost. It returns what to do, and the latest
// instant for the next call; 0 if no action can follow.
func (w *lossWatch) step(now, deadline driver.Instant, lost bool) (action, driver.Instant) {
	if !w.signaled && !lost {
		w.deadline = deadline
	}
	switch {
	case w.killed:
		return doNothing, 0
	case w.policy == lossWarn:
		if lost {
			w.signaled, w.killed = true, true
			return doWarn, 0
		}
		return doNothing, w.deadline
	}
	end := w.deadline.Add(-w.lead)
	grace := w.grace
	if w.policy == lossKill {
		grace = 0
	}
	switch {
	case w.signaled && now >= w.killAt, !w.signaled && now >= end, !w.signaled && lost && grace == 0:
		w.signaled, w.killed = true, true
		return doKill, 0
	case w.signaled:
		return doNothing, w.killAt
	case lost:
		w.signaled, w.killAt = true, min(now.Add(grace), end)
		return doSignal, w.killAt
	case grace > 0 && now >= end.Add(-grace):
		w.signaled, w.killAt = true, end
		return doSignal, w.killAt
	}
	return doNothing, end.Add(-grace)
}

// watchdogAt returns the instant at which the watchdog must kill the command, even if this process hangs; 0: never.
func (w *lossWatch) watchdogAt() driver.Instant {
	switch {
	case w.policy == lossWarn:
		return 0
	case w.signaled:
		return max(w.killAt, 1)
	}
	return w.deadline.Add(-w.lead)
}
