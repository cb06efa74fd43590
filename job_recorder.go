package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// A node changes a history by reading it and writing it back with a higher version. The backend keeps the highest
// version, so a late or repeated write does no harm. The job's mutex orders almost all changes. A node without the
// mutex raises the version by less, so that it loses a race with the holder. One that only stores the next tick raises
// it least, so that it also loses to a run that Close or MaxHold has ended.
const (
	holderStep  = 1000
	outcomeStep = 30
	otherStep   = 1
)

const (
	historyTimeout   = 3 * time.Second    // bounds one change, and so the delay of a run
	historyRetention = 7 * 24 * time.Hour // how long a history outlasts its next tick
	maxEndRetries    = 3                  // of an outcome, while the next run may be waiting for the mutex
)

// recorder keeps the history of a job for one goroutine. None of its failures fails, skips or repeats a run.
type recorder struct {
	s       *Schedule
	store   driver.ResultStore // nil if the backend keeps no history
	written int64              // the highest version that it has sent
	log     logLimiter

	announced bool      // the history has had a next tick from this node
	unstored  *endedRun // the last run of this node, until the backend has confirmed its outcome
}

// endedRun is the outcome of a run, and its effect on the count of attempts.
type endedRun struct {
	storedRun
	final     bool // the tick counts as run
	exhausted bool // the function was not called, because the tick had no attempts left
}

// runNotStarted is the outcome of a run whose function was never called. It is not stored.
const runNotStarted = "not started"

// setOutcome sets the outcome, and the text of err, which may be nil.
func (e *endedRun) setOutcome(outcome string, err error) {
	e.Outcome = outcome
	e.Error = ""
	if p, ok := err.(*panicError); ok {
		e.Error = truncate(fmt.Sprint("panic: ", p.value), maxErrorText) // the stack is in the log
	} else if err != nil {
		e.Error = truncate(fmt.Sprint(err), maxErrorText)
	}
}

func (s *Schedule) newRecorder() *recorder {
	store, _ := s.c.d.(driver.ResultStore)
	return &recorder{s: s, store: store}
}

// newRun returns a run of turn that starts now.
func (r *recorder) newRun(turn *Turn) storedRun {
	node := fmt.Sprintf("%s (pid %d)", truncate(r.s.c.opts.Holder, maxNodeText), pid)
	return storedRun{Hold: turn.job.ID(), Tick: turn.at.UTC(), Started: time.Now().UTC(), Node: node, Attempt: 1,
		Outcome: runRunning}
}

// start stores that the run of turn is in progress, and counts it as an attempt. If the tick has used all of its
// attempts, it instead returns a run that has ended. A count that cannot be read is 0.
func (r *recorder) start(ctx context.Context, turn *Turn, attempts int) storedRun {
	ctx, cancel := context.WithTimeout(ctx, r.timeForRun(ctx)/10)
	defer cancel()
	run := r.newRun(turn)
	err := r.change(ctx, turn.job, func(h *history) {
		if turn.job.Err() != nil {
			return
		}
		h.markDied() // This node holds the mutex, so an earlier run does not.
		h.Next = r.nextAfter(run.Tick)
		starts := h.starts(run.Tick)
		if starts >= attempts {
			run = exhausted(run, h.Last, starts)
			h.Last = &run
			return
		}
		run.Attempt = starts + 1
		h.Running = &run
		h.setStarts(run.Tick, run.Attempt)
	})
	r.report(err)
	return run
}

// timeForRun returns how long a run with ctx may take. The time for its history counts against that.
func (r *recorder) timeForRun(ctx context.Context) time.Duration {
	limit := cmp.Or(r.s.c.opts.MaxHold, forever)
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline))
	}
	return limit
}

// exhausted returns what takes the place of run, whose tick has no attempts left. last may be nil.
func exhausted(run storedRun, last *storedRun, starts int) storedRun {
	if last != nil && last.Tick.Equal(run.Tick) {
		if last.Outcome == runSucceeded { // Only the record of the tick is missing.
			return *last
		}
		run.Node = last.Node
		run.Started = last.Started
	}
	run.Attempt = starts
	run.Outcome = runFailed
	run.Error = fmt.Sprintf("the tick %s has no attempts left: its node died or lost the lock in attempt %d of %d",
		formatTick(run.Tick), starts, starts)
	return run
}

// end stores the outcome of a run. It is called before the job's mutex is unlocked, and also during a shutdown.
func (r *recorder) end(ctx context.Context, turn *Turn, run endedRun) {
	r.unstored = &run
	edit := func(h *history) {
		h.Next = r.nextAfter(run.Tick)
		if turn.job.Err() != nil || run.Outcome == runNotStarted {
			return
		}
		// This node still holds the mutex, so its run is the latest, whatever the clocks of the others say.
		h.Running = nil
		h.Last = &run.storedRun
		if run.Outcome == runSucceeded {
			h.Success = &run.storedRun
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), historyTimeout)
	defer cancel()
	for retries := 0; ; retries++ { // A node that is shutting down, or that uses Turn.Run, has no later chance.
		err := r.change(ctx, turn.job, edit)
		if err == nil || task.Permanent(err) || retries == maxEndRetries {
			r.report(err)
			return
		}
		backoff := task.Backoff(minBackoff, maxBackoff, retries)
		if !task.Sleep(ctx, task.Jitter(backoff)) {
			r.report(err)
			return
		}
	}
}

// catchUp stores what the history lacks from this node: the outcome of its last run, or its first tick. It retries
// until the tick is due.
func (r *recorder) catchUp(ctx context.Context, tick time.Time) {
	if r.store == nil || r.announced && r.unstored == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Until(tick))
	defer cancel()
	for retries := 0; ctx.Err() == nil; retries++ {
		err := r.change(ctx, nil, func(h *history) { h.Next = tick.UTC() })
		if err == nil {
			return
		}
		if task.Permanent(err) {
			r.report(err)
			return
		}
		task.Sleep(ctx, task.Jitter(task.Backoff(minBackoff, time.Minute, retries)))
	}
}

// firstRecheck is when an idle node first reads the history again. The interval doubles.
const firstRecheck = 5 * time.Minute

// correctNext blocks while this node waits for tick, and reads the history at growing intervals. If the stored next tick
// has passed, it stores tick instead. After a change of the plan, the last node with the old plan leaves such a stale
// tick, and the job would look overdue. It returns at least a minute before tick is due.
func (r *recorder) correctNext(ctx context.Context, tick time.Time) {
	for wait := firstRecheck; r.store != nil && time.Until(tick)-time.Minute > wait; wait = 2 * min(wait, forever) {
		if !sleepUntil(ctx, time.Now().Add(wait)) {
			return
		}
		read, cancel := context.WithTimeout(ctx, historyTimeout)
		h, err := readHistory(read, r.store, r.s.name)
		cancel()
		if err == nil && h.version > 0 && h.Running == nil && h.Next.Add(h.Jitter).Before(time.Now()) {
			r.announced = false
			r.catchUp(ctx, tick)
		}
	}
}

// change reads the history, adds this node's unstored run, applies edit, and writes it back. mutex is this node's lease
// of the job's mutex, or nil.
func (r *recorder) change(ctx context.Context, mutex *Lease, edit func(*history)) error {
	if r.store == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(withoutCause(ctx), historyTimeout)
	defer cancel()
	h, err := readHistory(ctx, r.store, r.s.name)
	if errors.Is(err, errors.ErrUnsupported) {
		r.store = nil
		return nil
	}
	if err != nil {
		return err
	}
	if r.unstored != nil {
		r.unstored.addTo(&h)
	}
	edit(&h)
	h.Jitter = r.s.opts.Jitter
	h.version = max(h.version, r.written) + otherStep
	if mutex.Err() == nil {
		h.version += holderStep
	} else if r.unstored != nil {
		h.version += outcomeStep
	}
	value, err := h.encode()
	if err != nil {
		return err
	}
	r.written = h.version
	keep := ceilMillis(ceilMillis(max(time.Until(h.Next), 0)) + historyRetention)
	err = r.store.PutResult(ctx, historyPrefix+r.s.name, value, keep)
	if err != nil {
		return err
	}
	r.announced = true
	r.unstored = nil
	return nil
}

// addTo adds the run to h, which may already have later runs, or this one.
func (e *endedRun) addTo(h *history) {
	counted := e.is(h.Running) || e.is(h.Last) && h.Last.Outcome == runDied // its start is stored, and its end is not
	switch {
	case e.final:
		h.setStarts(e.Tick, 0)
	case counted && (e.Outcome == runInterrupted || e.Outcome == runNotStarted):
		h.setStarts(e.Tick, h.starts(e.Tick)-1)
	}
	if e.is(h.Running) {
		h.Running = nil
	}
	if e.supersedes(h.Running) { // An earlier run cannot still hold the mutex.
		h.markDied()
	}
	if e.Outcome == runNotStarted {
		if e.is(h.Last) {
			h.Last = nil
		}
		return
	}
	if e.supersedes(h.Last) {
		h.Last = &e.storedRun
	}
	if e.Outcome == runSucceeded && e.supersedes(h.Success) {
		h.Success = &e.storedRun
	}
}

// nextAfter returns the tick that follows both tick and the present.
func (r *recorder) nextAfter(tick time.Time) time.Time {
	from := time.Now()
	if tick.After(from) {
		from = tick.In(from.Location())
	}
	return r.s.plan.Next(from).UTC()
}

// report logs err, unless it is nil, the client is closed or the recorder has logged recently.
func (r *recorder) report(err error) {
	if err != nil && !errors.Is(err, ErrClosed) && r.log.allow() {
		r.s.c.warn("pawl: cannot store the history of a scheduled job", "lock", r.s.name, "err", err)
	}
}
