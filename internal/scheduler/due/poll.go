package due

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file decides when a node polls the entries of its job between two ticks:
//
//	after a tick                       see FirstPoll
//	while a run is to be expected      see NextPoll
//	after a poll that has failed       see Polls.OnFailure
//	when an operator has changed it    at once
//	now and then, as a check           at an interval that doubles from firstCheck to lastCheck
//
// A poll reads the history, and the requests and the pause if it needs them. Together, the rules give these times:
//
//   - At once, if the client has woken the node, or the node's own run has left a tick to rerun.
//   - After 20 s, if another node has had the tick.
//   - Every 20 s while a run is in progress elsewhere, or a pause delays a takeover.
//   - When a retry is due.
//   - After an interval that doubles from 1 s to 20 s, if a poll has failed or has found a lock of its run held.
//   - Every 20 s if the client may not read @job-changes, while the latest tick can be rerun or a pause delays a run.
//   - In any case after 5 minutes, and then at an interval that doubles up to an hour. This check finds a request that
//     @job-changes lacks.

// PollInterval is the time between two polls of a node that waits for another.
const PollInterval = 20 * time.Second

const (
	firstCheck = 5 * time.Minute
	lastCheck  = time.Hour

	// A poll that has failed, or has found a lock of its run held, is repeated after about this long. Two nodes that poll
	// together can each get one of those locks. The delay doubles up to PollInterval.
	firstRepoll = time.Second

	startAllowance = 5 * time.Second // how long after its jitter another node may take to start a tick
)

// Polls has the times of a node's next poll and next check. The zero value is ready for Begin.
type Polls struct {
	pollAt  time.Time // zero: only checks are to come
	checkAt time.Time
	checks  int // since Begin
	repolls int // consecutive polls that had to be repeated
}

// Begin starts the time between two ticks or runs. first is the time of the first poll, or zero.
func (p *Polls) Begin(now, first time.Time) {
	p.pollAt, p.checkAt, p.checks = first, now.Add(firstCheck), 0
}

// Next returns when the node polls next.
func (p *Polls) Next() time.Time { return Earliest(p.pollAt, p.checkAt) }

// PollAt replaces the time of the next poll. With the zero time, the node waits for its next check.
func (p *Polls) PollAt(t time.Time) { p.pollAt = t }

// StartPoll reports whether a poll that starts now is a check, and if so plans the next check.
func (p *Polls) StartPoll(now time.Time) (isCheck bool) {
	if now.Before(p.checkAt) {
		return false
	}
	p.checks++
	p.checkAt = now.Add(task.Backoff(firstCheck, lastCheck, p.checks))
	return true
}

// OnSuccess notes a poll that need not be repeated. next is the result of NextPoll, or zero if the poll has led to a run.
func (p *Polls) OnSuccess(next time.Time) { p.pollAt, p.repolls = next, 0 }

// OnFailure notes a poll that has failed, or has found a lock of its run held, and reports whether it is repeated. A mere
// check that fails is not.
func (p *Polls) OnFailure(now time.Time, lockWasHeld bool) (isRepeated bool) {
	if p.pollAt.IsZero() && !lockWasHeld {
		return false
	}
	delay := task.Jitter(task.Backoff(firstRepoll, 2*PollInterval, p.repolls))
	p.pollAt = now.Add(min(delay, PollInterval))
	p.repolls++
	return true
}

// Latest is what a node knows about the last tick that it has turned to.
type Latest struct {
	Tick    time.Time
	Skipped Reason      // why this node has not run it, if that was its decision
	Run     history.Run // the last run of this node since, which may be of an earlier tick, or zero
}

// FirstPoll returns when a node polls after a tick or a run, or the zero time if it need not. readHistory says that
// another node may change the history until then. expectsRequest says that the node has just stored the history, and
// that an operator may have requested a rerun.
func (r Rules) FirstPoll(now time.Time, latest Latest, expectsRequest bool) (at time.Time, readHistory bool) {
	switch {
	case latest.Skipped == Missed, latest.Skipped == Overlap: // Another node may still start it.
		return latest.Tick.Add(r.Jitter + startAllowance), true
	case expectsRequest, r.HasRetry(latest.Run):
		return now, false
	case latest.Run.Outcome == history.Succeeded:
		return time.Time{}, false
	}
	return now.Add(PollInterval), true
}

// ExpectsRequest reports whether e gives a poll a reason to read the operators' actions. A tick may stay outstanding for
// years, so an old one alone is no reason, unless the node is not notified of requests.
func ExpectsRequest(now time.Time, e *history.Entries, isNotified bool) bool {
	return slices.ContainsFunc(e.Rerunnable(now), func(s history.Status) bool {
		return !s.Old || s.IsRequested() || s.AwaitsTakeover || !isNotified
	})
}

// ExpectsRun reports whether a run is in progress, is to come, or has yet to be reported, so that the history is going to
// change. latest is the last tick that the node has turned to. A pause only delays a run, so the one in e is ignored.
func (r Rules) ExpectsRun(now time.Time, e history.Entries, latest time.Time) bool {
	e.Pause = history.Pause{}
	return awaitsReport(now, &e.History, latest) || len(r.Idle(now, &e, time.Time{})) > 0
}

func awaitsReport(now time.Time, h *history.History, latest time.Time) bool {
	return h.Running != nil || h.Status(latest, now).Pending
}

// NextPoll returns when a node polls again that has read e and has applied the decisions of Idle, or the zero time if it
// need not. isNotified says that its client learns of an operator's requests. Otherwise the node polls for those that
// are the most urgent: the end of a pause that delays a run, and the rerun of the latest tick.
func (r Rules) NextPoll(now time.Time, e history.Entries, latest time.Time, isNotified bool) (at time.Time) {
	awaitsOperator := r.ExpectsRun(now, e, latest) || !e.History.LatestRerunnable(now).IsZero()
	// A takeover lapses at the next tick, so it must not depend on the operator who ends the pause.
	if awaitsReport(now, &e.History, latest) || hasTakeover(now, &e) || awaitsOperator && !isNotified {
		at = now.Add(PollInterval)
	}
	for _, d := range r.Idle(now, &e, time.Time{}) {
		at = Earliest(at, d.Until) // of a retry
	}
	return at
}

// Earliest returns the earliest of the times that are not zero, or the zero time.
func Earliest(times ...time.Time) (earliest time.Time) {
	for _, t := range times {
		if !t.IsZero() && (earliest.IsZero() || t.Before(earliest)) {
			earliest = t
		}
	}
	return earliest
}
