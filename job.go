package pawl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file keeps the history of a scheduled job. It has the calls that read the history, then its stored format, and
// then the recorder that writes it.

// Job is the history of a [Schedule]. It is kept in the backend, so it is the same on every node.
type Job struct {
	Name        string
	Running     *JobRun // the run in progress, or nil
	Last        *JobRun // the last run that has ended, or nil
	LastSuccess *JobRun // the last run that has succeeded, or nil

	// Next is the next tick, or the zero time if the plan has ended. Its run starts up to Jitter later. If that time is
	// long past and no run is in progress, no node is running the job.
	Next   time.Time
	Jitter time.Duration
}

// JobRun is one run of a scheduled function.
type JobRun struct {
	Tick     time.Time
	Started  time.Time     // by the clock of its node
	Duration time.Duration // 0 while it is running, and if its node has died
	Node     string        // Options.Holder and the process ID
	Attempt  int           // 1 for the first run of its tick

	// Outcome is one of these:
	//
	//	"running"
	//	"succeeded"
	//	"failed"       the function returned an error or exceeded Options.MaxHold, or the tick has no attempts left
	//	"panicked"
	//	"interrupted"  by an orderly shutdown; the tick is left to another node
	//	"lost"         the lock was lost during the run
	//	"died"         the lock is gone, and the node has reported no outcome
	Outcome string

	// Error is the beginning of the text of the run's error, or empty. Another process wrote it.
	Error string
}

// The values of JobRun.Outcome. They are a stored format.
const (
	runRunning     = "running"
	runSucceeded   = "succeeded"
	runFailed      = "failed"
	runPanicked    = "panicked"
	runInterrupted = "interrupted"
	runLost        = "lost"
	runDied        = "died"
)

// Job returns the history of the schedule with the given name. If there is none, only Name is set. A backend that has
// no [Once] keeps no history, and returns [errors.ErrUnsupported]. ctx bounds the call.
func (c *Client) Job(ctx context.Context, name string) (Job, error) {
	store, err := c.historyStore(name)
	if err != nil {
		return Job{}, err
	}
	h, err := readHistory(ctx, store, name)
	if err != nil {
		return Job{}, wrap("job", name, err)
	}
	job, err := c.jobOf(ctx, store, name, h)
	return job, wrap("job", name, err)
}

// Jobs yields the history of each schedule whose name begins with prefix, in no particular order. It stops after an
// error. If only some histories cannot be read, it yields all others before that error.
func (c *Client) Jobs(ctx context.Context, prefix string) iter.Seq2[Job, error] {
	return func(yield func(Job, error) bool) {
		store, ok := c.d.(driver.ResultStore)
		if !ok {
			yield(Job{}, wrap("jobs", prefix, errNoHistory))
			return
		}
		results, failure := listHistories(ctx, store, prefix)
		for _, r := range results {
			name := strings.TrimPrefix(r.Name, historyPrefix)
			h, err := decodeHistory(r.Value)
			var job Job
			if err == nil {
				job, err = c.jobOf(ctx, store, name, h)
			}
			if err != nil && failure == nil {
				failure = driverkit.Incomplete(fmt.Errorf("%q: %w", name, err))
			}
			if err == nil && !yield(job, nil) {
				return
			}
		}
		if failure != nil {
			yield(Job{}, wrap("jobs", prefix, failure))
		}
	}
}

// listHistories ends the listing before its caller sends further requests, which may need the same connection.
func listHistories(ctx context.Context, store driver.ResultStore, prefix string) ([]driver.Result, error) {
	var results []driver.Result
	for r, err := range store.ListResults(ctx, historyPrefix+prefix) {
		if err != nil {
			return results, err
		}
		results = append(results, r)
	}
	return results, nil
}

// DeleteJob deletes the history of a schedule that is no longer in use. It would otherwise expire a week after its next
// tick. The records of ticks stay, so no tick runs again, and a node that still runs the job starts a new history.
// DeleteJob returns [ErrNotHeld] if there is no history. ctx bounds the call.
func (c *Client) DeleteJob(ctx context.Context, name string) error {
	store, err := c.historyStore(name)
	if err != nil {
		return err
	}
	ctx = withoutCause(ctx)
	r, err := store.Result(ctx, historyPrefix+name)
	if errors.Is(err, ErrNotHeld) {
		return fmt.Errorf("pawl: job %q has no history (%w)", name, ErrNotHeld)
	}
	if err != nil {
		return wrap("delete job", name, err)
	}
	err = store.DeleteResult(ctx, r)
	if !errors.Is(err, ErrNotHeld) {
		return wrap("delete job", name, err)
	}
	_, err = store.Result(ctx, historyPrefix+name)
	switch {
	case errors.Is(err, ErrNotHeld): // another caller has deleted it
		return nil
	case err == nil:
		return fmt.Errorf("pawl: the history of job %q has just changed: stop the nodes that run it first (%w)", name, ErrHeld)
	}
	return wrap("delete job", name, err)
}

var errNoHistory = fmt.Errorf("this backend keeps no history of jobs: %w", errors.ErrUnsupported)

// historyStore returns the backend that keeps the history of the named job.
func (c *Client) historyStore(name string) (driver.ResultStore, error) {
	if name == "" || len(historyPrefix+name) > driver.MaxName {
		return nil, invalid("a job name of %d bytes: 1 to %d", len(name), driver.MaxName-len(historyPrefix))
	}
	store, ok := c.d.(driver.ResultStore)
	if !ok {
		return nil, wrap("job", name, errNoHistory)
	}
	return store, nil
}

// jobOf returns h as callers see it. A node that dies cannot say so, so a run is in progress only while its hold on the
// job's mutex exists.
func (c *Client) jobOf(ctx context.Context, store driver.ResultStore, name string, h history) (Job, error) {
	inspector, ok := c.d.(driver.Inspector)
	if h.Running == nil || !ok {
		return h.job(name), nil
	}
	mutex, err := inspector.Inspect(ctx, name)
	if err != nil {
		return Job{}, err
	}
	run := h.Running
	if slices.ContainsFunc(mutex.Holds, func(held driver.HeldBy) bool { return held.ID == run.Hold }) {
		return h.job(name), nil
	}
	// A run stores its outcome before it releases the mutex. So a second read shows whether it has merely ended.
	h, err = readHistory(ctx, store, name)
	if err != nil {
		return Job{}, err
	}
	if run.is(h.Running) {
		h.markDied()
	}
	return h.job(name), nil
}

const (
	historyPrefix = "@job:" // the history of the job NAME is the stored result of "@job:NAME"
	versionDigits = 19      // the result begins with its version, so that the backend can keep the greater of two

	maxUnfinished = 8   // ticks whose attempts are counted at one time
	maxErrorText  = 512 // bytes
	maxNodeText   = 128 // bytes
)

// history is what the backend keeps about a job. Its version in decimal, followed by its JSON, is a stored format.
type history struct {
	version int64

	Running    *storedRun    `json:"running,omitempty"`
	Last       *storedRun    `json:"last,omitempty"`
	Success    *storedRun    `json:"success,omitempty"`
	Next       time.Time     `json:"next,omitzero"`
	Jitter     time.Duration `json:"jitter,omitempty"`
	Unfinished []tickStarts  `json:"unfinished,omitempty"` // the one that was started last is last
}

// storedRun is a JobRun in the history.
type storedRun struct {
	Hold     string        `json:"hold"` // the ID of its hold on the job's mutex
	Tick     time.Time     `json:"tick"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"ns,omitempty"`
	Node     string        `json:"node"`
	Attempt  int           `json:"attempt"`
	Outcome  string        `json:"outcome"`
	Error    string        `json:"error,omitempty"`
}

// tickStarts counts the attempts that a tick has used.
type tickStarts struct {
	Tick   time.Time `json:"tick"`
	Starts int       `json:"starts"`
}

// is reports whether r and o are the same run, perhaps at different stages. o may be nil.
func (r *storedRun) is(o *storedRun) bool {
	return o != nil && r.Hold == o.Hold && r.Tick.Equal(o.Tick)
}

// supersedes reports whether r replaces o, which may be nil, if r has lost the mutex that orders runs.
func (r *storedRun) supersedes(o *storedRun) bool {
	return o == nil || r.is(o) || r.Started.After(o.Started)
}

func (r *storedRun) public() *JobRun {
	if r == nil {
		return nil
	}
	return &JobRun{Tick: r.Tick, Started: r.Started.UTC(), Duration: r.Duration, Node: r.Node, Attempt: r.Attempt,
		Outcome: r.Outcome, Error: r.Error}
}

func (h *history) job(name string) Job {
	return Job{Name: name, Running: h.Running.public(), Last: h.Last.public(), LastSuccess: h.Success.public(),
		Next: h.Next, Jitter: h.Jitter}
}

// overdue reports whether h is stored, and shows no run although its next tick is due on every node.
func (h *history) overdue() bool {
	return h.version > 0 && h.Running == nil && h.Next.Add(h.Jitter).Before(time.Now())
}

// starts returns how many attempts tick has used.
func (h *history) starts(tick time.Time) int {
	for _, u := range h.Unfinished {
		if u.Tick.Equal(tick) {
			return u.Starts
		}
	}
	return 0
}

// setStarts sets how many attempts tick has used. 0 removes its count.
func (h *history) setStarts(tick time.Time, starts int) {
	h.Unfinished = slices.DeleteFunc(h.Unfinished, func(u tickStarts) bool { return u.Tick.Equal(tick) })
	if starts > 0 {
		h.Unfinished = append(h.Unfinished, tickStarts{tick, starts})
	}
	h.Unfinished = h.Unfinished[max(len(h.Unfinished)-maxUnfinished, 0):]
}

// markDied ends the run in progress, if there is one. The caller knows that its hold is gone.
func (h *history) markDied() {
	if h.Running == nil {
		return
	}
	died := *h.Running
	died.Outcome = runDied
	died.Error = "the node stopped, or lost its connection to the backend, during the run"
	h.Last = &died
	h.Running = nil
}

// readHistory returns the history of a job, which is empty if the backend has none.
func readHistory(ctx context.Context, store driver.ResultStore, name string) (history, error) {
	r, err := store.Result(withoutCause(ctx), historyPrefix+name)
	if errors.Is(err, ErrNotHeld) {
		return history{}, nil
	}
	if err != nil {
		return history{}, err
	}
	return decodeHistory(r.Value)
}

var errBadHistory = fmt.Errorf("its history is damaged: delete it with DeleteJob or pawl job --delete (%w)", ErrInvalid)

func decodeHistory(value []byte) (history, error) {
	var h history
	if len(value) < versionDigits || json.Unmarshal(value[versionDigits:], &h) != nil {
		return history{}, errBadHistory
	}
	version, err := strconv.ParseUint(string(value[:versionDigits]), 10, 62)
	if err != nil {
		return history{}, errBadHistory
	}
	h.version = int64(version)
	return h, nil
}

func (h *history) encode() ([]byte, error) {
	text, err := json.Marshal(h)
	if err != nil { // a tick after the year 9999
		return nil, fmt.Errorf("%v (%w)", err, ErrInvalid)
	}
	return fmt.Appendf(nil, "%0*d%s", versionDigits, h.version, text), nil
}

// truncate returns valid text of at most limit bytes that begins as s does.
func truncate(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit-len("...")] + "..."
	}
	return strings.ToValidUTF8(s, "")
}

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
		if err == nil || driverkit.Permanent(err) || retries == maxEndRetries {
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
		if driverkit.Permanent(err) {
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
		if err == nil && h.overdue() {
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
