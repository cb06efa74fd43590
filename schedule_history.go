package pawl

import (
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

// This file has the history of a scheduled job as callers see it. Package internal/scheduler/history has its stored form.

// Job is the history of a [Schedule]. It is kept in the backend, so it is the same on every node. Its times are in
// UTC, whatever zone [Tick] has.
type Job struct {
	Name        string
	Running     *JobRun // the run in progress, or nil
	Last        *JobRun // the last run that has ended, or nil
	LastSuccess *JobRun // the last run that has succeeded, or nil
	LastFailure *JobRun // the last run that has neither succeeded nor been interrupted, or nil

	// Next is the next tick, or the zero time if the plan has ended. Its run starts up to Jitter later. If that time is
	// long past and no run is in progress, no node is running the job. If the job has a fixed period and uses
	// [Schedule.Try], Jitter is that period, because other schedulers count periods from the time at which they were
	// started.
	Next   time.Time
	Jitter time.Duration

	// Expression is the plan as a cron expression, such as "0 3 * * *" or "@every 1h", and Zone names its time zone.
	// Both are for display, and another process wrote them. They are empty if they are not known, as for a plan that is
	// neither a fixed period nor from cronlock.Parse. A fixed period has no zone.
	Expression string
	Zone       string

	Pause *JobPause // nil unless the job is paused

	// Rerunnable describes the latest tick if that tick has failed, was interrupted or was skipped. It is the tick's
	// last attempt, or an entry with the outcome "skipped". It is nil for any other tick, during a pause, and if the
	// tick was dismissed. [Job.RerunnableTicks] also has the earlier ticks.
	Rerunnable     *JobRun
	RerunRequested bool // a request to rerun the latest tick waits for a node

	// External says that another scheduler starts the job, through [Schedule.RunTick] or [Schedule.Try]. No process
	// waits between its ticks.
	External bool

	Ticks TickCounts

	stored *storedJob // a pointer, so that Job is comparable
}

// TickCounts counts the ticks of a job that wait for an operator or a node. The counts are complete, even where lists
// such as [Job.OutstandingTicks] are not.
type TickCounts struct {
	Outstanding int // see [Job.OutstandingTicks]
	Requested   int // the ticks whose requested rerun waits for a node

	// Dropped is the number of outstanding ticks that the history has dropped because it had no more room. They lie
	// between FirstDropped and LastDropped, and are not included in Outstanding. They cannot be rerun, and are counted
	// until [Client.DismissTicks] is called for all ticks.
	//
	// The history has room for 100 outstanding ticks, and for about 60 series of earlier ones. A series is any number
	// of consecutive ticks with the same outcome and attempt. So if ticks fail and are skipped in turn, each needs a
	// series of its own. Of ticks without a regular pattern, about 600 fit.
	Dropped                   int
	FirstDropped, LastDropped time.Time
}

// storedJob is the entries of a job at the time when they were read.
type storedJob struct {
	*history.Entries
	read time.Time
}

// OutstandingTicks returns the ticks that have failed, or were skipped although nobody chose that, the latest first. A
// tick stays outstanding until it succeeds or [Client.DismissTicks] dismisses it, even while its rerun is requested or
// running.
//
// A tick that a pause or SkipMissed has skipped is not outstanding. Nor is a tick that a node is going to take over.
// With [Schedule.RunTick], no node waits to take a tick over, so the tick of a stopped run is outstanding until a call
// does so.
//
// If there are more than 200 such ticks, the result may have only some of them, as that of [Job.RerunnableTicks] does.
// It is never empty then. [Job.Ticks] has the full number, and [Job.AllOutstandingTicks] yields all.
func (j Job) OutstandingTicks() []JobRun {
	ticks := j.RerunnableTicks()
	if j.Running != nil {
		ticks = append(ticks, *j.Running)
	}
	ticks = slices.DeleteFunc(ticks, func(r JobRun) bool { return !r.Outstanding })
	slices.SortFunc(ticks, latestFirst)
	return ticks
}

// AllOutstandingTicks yields every outstanding tick, the oldest first. It sends no request.
func (j Job) AllOutstandingTicks() iter.Seq[JobRun] {
	return func(yield func(JobRun) bool) {
		if j.stored == nil {
			return
		}
		for _, g := range j.stored.Groups(j.stored.read) {
			for i := 0; g.Outstanding && i < g.Len(); i++ {
				if !yield(j.stored.tick(j.stored.Status(g.At(i), j.stored.read))) {
					return
				}
			}
		}
	}
}

func latestFirst(a, b JobRun) int { return b.Tick.Compare(a.Tick) }

// RerunnableTicks returns the ticks that [Client.RerunJob] accepts while the job is not paused, the latest first. Each
// entry is the last attempt of its tick, or has the outcome "skipped". A tick that was interrupted has the outcome
// "failed" once no node is going to take it over. A tick that has succeeded is listed only if its repeat was requested.
// Only the runs that are also in [Job.Recent] have their node and their error.
//
// A job remembers an outstanding or a dismissed tick for as long as the job has a node. Without any node, it remembers
// such a tick for a week or for 30 ticks, whichever is longer. It remembers any other tick until 30 further ticks and
// an hour have passed, and has room for at least 30 of those.
//
// The list has the latest 100 outstanding or dismissed ticks, and at least 100 earlier ones. Among the earlier ticks,
// it prefers those with a request, and then the oldest that are outstanding. [Job.RerunnableTick] also finds the ticks
// that the list leaves out.
func (j Job) RerunnableTicks() []JobRun {
	if j.stored == nil || j.stored.History.Caller == history.ByTry {
		return nil
	}
	var ticks []JobRun
	for _, s := range j.stored.Rerunnable(j.stored.read) {
		ticks = append(ticks, j.stored.tick(s))
	}
	before := j.stored.History.TickBeforeJob()
	if run, ok := j.RerunnableTick(before); ok && !j.stored.Status(before, j.stored.read).Rerunnable {
		ticks = append(ticks, run)
	}
	slices.SortFunc(ticks, latestFirst)
	return ticks
}

// RerunnableTick returns one tick as [Job.RerunnableTicks] shows it, or false if it cannot be rerun.
func (j Job) RerunnableTick(tick time.Time) (_ JobRun, ok bool) {
	if j.stored == nil || j.stored.History.Caller == history.ByTry || tick.IsZero() {
		return JobRun{}, false
	}
	switch s := j.stored.Status(tick, j.stored.read); {
	case s.Rerunnable:
		return j.stored.tick(s), true
	case tick.Equal(j.stored.History.TickBeforeJob()):
		return *jobRunOf(&history.Run{Tick: tick.UTC(), Outcome: history.Skipped, Skip: history.BeforeJob}), true
	}
	return JobRun{}, false
}

func (j *storedJob) counts() TickCounts {
	dropped := j.Dropped()
	counts := TickCounts{Dropped: dropped.Ticks, FirstDropped: dropped.First, LastDropped: dropped.Last}
	for _, g := range j.Groups(j.read) {
		if g.Outstanding {
			counts.Outstanding += g.Len()
		}
		if g.IsRequested() {
			counts.Requested += g.Len()
		}
	}
	return counts
}

// tick returns the last attempt of a tick as RerunnableTicks shows it.
func (j *storedJob) tick(s history.Status) JobRun {
	run := j.withStatus(s)
	run.Abandoned = run.Abandoned || s.MayStillRun
	if s.Outcome == history.Interrupted && !s.AwaitsTakeover {
		run.Outcome, run.Error = OutcomeFailed, "its run was interrupted, and no node has taken it over"
	}
	return *run
}

// run is jobRunOf, with the status of its tick if r is the last attempt.
func (j *storedJob) run(r *history.Run) *JobRun {
	if r == nil {
		return nil
	}
	if s := j.Status(r.Tick, j.read); r.Is(&s.Run) {
		return j.withStatus(s)
	}
	return jobRunOf(r)
}

func (j *storedJob) withStatus(s history.Status) *JobRun {
	run := jobRunOf(&s.Run)
	run.Outstanding, run.Dismissed = s.Outstanding, s.Dismissed
	if !s.Rerunnable {
		return run
	}
	run.RerunRequested, run.RequestedAt = s.IsRequested(), s.RequestedAt
	switch {
	case s.AwaitsTakeover:
		run.NextAttempt = s.Started.Add(s.Duration).UTC()
	case !s.Tick.Before(j.History.Period.Tick) && !s.Superseded && !s.Dismissed:
		run.NextAttempt = s.RetryAt
	}
	return run
}

// Recent returns the last ten runs that have ended and the last ten series of skipped ticks, the latest tick first. The
// last run of the latest tick is included, however many older ticks were run after it.
func (j Job) Recent() []JobRun {
	if j.stored == nil {
		return nil
	}
	var runs []JobRun
	h := &j.stored.History
	for _, r := range h.Ended() {
		runs = append(runs, *j.stored.run(&r))
	}
	for _, s := range h.Skips {
		series := jobRunOf(&history.Run{Tick: s.Last, Outcome: history.Skipped, Skip: s.Reason})
		series.Skipped = s.Ticks
		runs = append(runs, *series)
	}
	for _, s := range j.stored.Rerunnable(j.stored.read) {
		if s.Skip == history.Edited { // It is in no series.
			runs = append(runs, j.stored.tick(s))
		}
	}
	slices.SortStableFunc(runs, latestFirst)
	return runs
}

// JobPause says who has paused a job, and why. Another process wrote the texts.
type JobPause struct {
	By     string
	Reason string
	Since  time.Time // by the clock of that process
}

// JobRun is one run of a scheduled function.
type JobRun struct {
	Tick     time.Time
	Started  time.Time     // by the clock of its node
	Duration time.Duration // 0 while it is running, and if its node has died
	Node     string        // Options.Holder and the process ID
	Attempt  int           // 1 for the first run of its tick; each takeover, retry and rerun adds one

	// Outcome is [OutcomeSucceeded] or another constant of that group.
	Outcome string

	// Error is the beginning of the text of the run's error, or empty. Another process wrote it. For skipped ticks it
	// explains SkipReason.
	Error string

	// Skipped is the number of consecutive ticks, up to Tick, that were skipped for SkipReason. Both are zero for a run.
	Skipped    int
	SkipReason SkipReason

	// Abandoned says that the function has outlasted its lock, as after [Options.MaxHold], and may still be executing.
	// In the result of [Job.RerunnableTicks], it is set if that is true of any attempt of the tick.
	Abandoned bool

	// NextAttempt is the earliest time at which a node takes this run over or retries it. It is zero if no node is
	// going to do that, or if one has already done so.
	NextAttempt time.Time

	// RerunRequested says that a request to repeat this attempt waits for a node. In Job.Running it says that the run
	// serves such a request.
	RerunRequested bool
	RequestedAt    time.Time // of the request that waits, by the operator's clock; otherwise zero

	// These are set in the last attempt of a tick. See [Job.OutstandingTicks] and [Client.DismissTicks].
	Outstanding bool
	Dismissed   bool
}

// These are the values of [JobRun.Outcome]. Each is the word after its prefix in lower case, such as "succeeded".
const (
	OutcomeRunning     = history.Running
	OutcomeSucceeded   = history.Succeeded
	OutcomeFailed      = history.Failed // the function returned an error or exceeded Options.MaxHold, or the tick has no attempts left
	OutcomePanicked    = history.Panicked
	OutcomeInterrupted = history.Interrupted // by an orderly shutdown; the tick is left to another node
	OutcomeLost        = history.Lost        // the lock was lost during the run
	OutcomeDied        = history.Died        // the lock is gone, and the node has reported no outcome
	OutcomeSkipped     = history.Skipped     // there was no run; only in Job.Recent and as a rerunnable tick
)

// SkipReason says why a tick had no run.
type SkipReason string

// These are the values of [JobRun.SkipReason].
const (
	SkippedPaused    = SkipReason(history.Paused)    // the job was paused
	SkippedOverlap   = SkipReason(history.Overlap)   // an earlier run held the job's mutex
	SkippedMissed    = SkipReason(history.Missed)    // no node reported a run, as in a downtime
	SkippedEdited    = SkipReason(history.Edited)    // an edit of the plan dropped it
	SkippedBeforeJob = SkipReason(history.BeforeJob) // it is older than the job's history
)

// Job returns the history of the schedule with the given name. If there is none, only Name and perhaps Pause are set. A
// backend that has no [Once] keeps no history, and returns [errors.ErrUnsupported]. ctx bounds the call.
func (c *Client) Job(ctx context.Context, name string) (Job, error) {
	name = strings.Clone(name)
	entries, err := c.scheduler().Job(ctx, name)
	if err != nil {
		return Job{}, err
	}
	return jobOf(name, entries), nil
}

// Jobs yields each schedule that has a history or is paused, and whose name begins with prefix, in no particular order.
// It stops after an error. If only some histories cannot be read, it yields all others before that error.
func (c *Client) Jobs(ctx context.Context, prefix string) iter.Seq2[Job, error] {
	prefix = strings.Clone(prefix)
	return func(yield func(Job, error) bool) {
		err := c.scheduler().EachJob(ctx, prefix, func(name string, e *history.Entries) bool { return yield(jobOf(name, e), nil) })
		if err != nil {
			yield(Job{}, err)
		}
	}
}

// jobOf returns the entries of a job as callers see them.
func jobOf(name string, e *history.Entries) Job {
	h, stored := &e.History, &storedJob{e, time.Now()}
	job := Job{Name: name, Running: stored.run(h.Running), Last: stored.run(h.Last), LastSuccess: jobRunOf(h.Success),
		LastFailure: stored.run(h.LastFailure()), Next: h.Next, Jitter: h.Jitter, Pause: jobPauseOf(e.Pause),
		Expression: h.Expression, Zone: h.Zone, External: h.Caller != history.ByRun, Ticks: stored.counts()}
	if h.Version > 0 {
		job.stored = stored
	}
	if tick := h.LatestRerunnable(stored.read); !tick.IsZero() {
		latest := stored.withStatus(e.Status(tick, stored.read))
		job.RerunRequested = latest.RerunRequested
		if !e.Pause.Active && !latest.Dismissed {
			job.Rerunnable = latest
		}
	}
	return job
}

func jobRunOf(r *history.Run) *JobRun {
	if r == nil {
		return nil
	}
	run := &JobRun{Tick: r.Tick, Started: r.Started.UTC(), Duration: r.Duration, Node: r.Node, Attempt: r.Attempt,
		Outcome: r.Outcome, Error: r.Error, Abandoned: r.Abandoned, RerunRequested: r.Requested && r.Outcome == history.Running}
	if r.Outcome == history.Skipped {
		run.Skipped, run.SkipReason, run.Error = 1, SkipReason(r.Skip), r.Skip.String()
	}
	return run
}

func jobPauseOf(p history.Pause) *JobPause {
	if !p.Active {
		return nil
	}
	return &JobPause{By: p.By, Reason: p.Reason, Since: p.Since}
}
