package spec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// fleet is a set of nodes that run the hourly job "job" on one backend, in fake time.
type fleet struct {
	t        *testing.T
	backend  *memlock.Driver
	observer *pawl.Client
	epoch    time.Time // the first tick
	deployed time.Time // when the first node was added

	mu       sync.Mutex
	nodes    []*jobNode
	failures []error // of the notice JobFailed
}

// jobNode is one process of a fleet.
type jobNode struct {
	*memlock.Driver
	locks   *pawl.Client
	stop    context.CancelFunc
	done    chan struct{}
	err     error                                       // of Run
	history atomic.Pointer[func(context.Context) error] // runs before each request for the history, and may fail it

	pauseErr atomic.Pointer[error] // fails each read of the pause
	plan     pawl.Plan             // nil: a period of an hour
	reads    atomic.Int64          // of the job's own entries and records
}

func (n *jobNode) beforeHistory(ctx context.Context) error {
	if f := n.history.Load(); f != nil {
		return (*f)(ctx)
	}
	return nil
}

func (n *jobNode) Result(ctx context.Context, name string) (driver.Result, error) {
	if name != "@job-changes" {
		n.reads.Add(1)
	}
	if err := n.pauseErr.Load(); err != nil && strings.HasPrefix(name, "@job-pause:") {
		return driver.Result{}, *err
	}
	if !strings.HasPrefix(name, "@job:") {
		return n.Driver.Result(ctx, name)
	}
	if err := n.beforeHistory(ctx); err != nil {
		return driver.Result{}, err
	}
	return n.Driver.Result(ctx, name)
}

func (n *jobNode) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if err := n.beforeHistory(ctx); err != nil {
		return err
	}
	return n.Driver.PutResult(ctx, name, value, keep)
}

func (n *jobNode) onHistory(f func(context.Context) error) { n.history.Store(&f) }

// die cuts the node off for good and blocks the job, which is all that the others can see of a process that is killed.
func (n *jobNode) die(ctx context.Context) error {
	n.Break(errors.New("killed"))
	n.stop()
	<-ctx.Done()
	return ctx.Err()
}

type jobFunc func(ctx context.Context, n *jobNode) error

func withFleet(t *testing.T, test func(t *testing.T, f *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		f := &fleet{t: t, backend: backend, observer: pawl.New(backend), epoch: time.Now().UTC()}
		defer func() {
			for _, n := range f.nodes {
				n.stop()
				<-n.done
				n.locks.Close()
			}
			f.observer.Close()
		}()
		test(t, f)
	})
}

// add returns a node that does not run the job yet.
func (f *fleet) add(o pawl.Options) *jobNode {
	n := &jobNode{Driver: f.backend.Share(), done: make(chan struct{})}
	f.deployed = cmp.Or(f.deployed, time.Now())
	o.Holder = fmt.Sprint("node-", len(f.nodes))
	o.Logger = slog.New(slog.DiscardHandler)
	o.OnEvent = func(e pawl.Event) {
		if e.Op == pawl.JobFailed {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.failures = append(f.failures, e.Err)
		}
	}
	n.locks = pawl.New(n).With(o)
	f.nodes = append(f.nodes, n)
	return n
}

func (n *jobNode) run(o pawl.ScheduleOptions, fn jobFunc) *jobNode {
	var ctx context.Context
	ctx, n.stop = context.WithCancel(context.Background())
	job := n.locks.Schedule("job", time.Hour)
	if n.plan != nil {
		job = n.locks.ScheduleOn("job", n.plan)
	}
	go func() {
		defer close(n.done)
		n.err = job.With(o).Run(ctx, func(ctx context.Context) error { return fn(ctx, n) })
	}()
	return n
}

func (f *fleet) start(o pawl.ScheduleOptions, fn jobFunc) *jobNode {
	return f.add(pawl.Options{}).run(o, fn)
}

func (f *fleet) job() pawl.Job {
	f.t.Helper()
	synctest.Wait()
	job, err := f.observer.Job(f.t.Context(), "job")
	if err != nil {
		f.t.Fatal(err)
	}
	return job
}

// wantHistory compares the history with a description that counts ticks in hours from the first.
func (f *fleet) wantHistory(description string) {
	f.t.Helper()
	job := f.job()
	var parts []string
	for i, r := range []*pawl.JobRun{job.Running, job.Last, job.LastSuccess} {
		if r != nil {
			parts = append(parts, fmt.Sprintf("%s: tick %v attempt %d %s", []string{"now", "last", "success"}[i],
				r.Tick.Sub(f.epoch).Hours(), r.Attempt, r.Outcome))
		}
	}
	if !job.Next.IsZero() {
		parts = append(parts, fmt.Sprint("next: ", job.Next.Sub(f.epoch).Hours()))
	}
	want(f.t, "history", strings.Join(parts, "; "), description)
}

func (f *fleet) jobFailures() []error {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.failures)
}

// counted returns fn, and the number of its calls.
func counted(fn jobFunc) (jobFunc, *atomic.Int32) {
	var calls atomic.Int32
	return func(ctx context.Context, n *jobNode) error {
		calls.Add(1)
		return fn(ctx, n)
	}, &calls
}

func succeed(context.Context, *jobNode) error   { return nil }
func die(ctx context.Context, n *jobNode) error { return n.die(ctx) }

// workFor returns a job that takes d, unless its context ends.
func workFor(d time.Duration) jobFunc {
	return func(ctx context.Context, _ *jobNode) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func TestJobPanicIsOneFailedRun(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := counted(func(context.Context, *jobNode) error { panic("no paper") })
		for range 3 {
			f.start(pawl.ScheduleOptions{}, fn)
		}
		time.Sleep(time.Minute)
		f.start(pawl.ScheduleOptions{}, fn) // a restart does not repeat it
		time.Sleep(time.Minute)
		want(t, "calls", calls.Load(), int32(1))
		f.wantHistory("last: tick 0 attempt 1 panicked; next: 1")
		want(t, "error", f.job().Last.Error, "panic: no paper")
		failures := f.jobFailures()
		if len(failures) != 1 || !strings.Contains(failures[0].Error(), "job_test.go") {
			t.Errorf("got the notices %v, want one with the stack", failures)
		}
		time.Sleep(time.Hour)
		want(t, "calls after the next tick", calls.Load(), int32(2))
	})
}

func TestJobPanicDuringShutdownCountsAsRun(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := counted(func(_ context.Context, n *jobNode) error {
			n.stop()
			panic("closed channel")
		})
		f.start(pawl.ScheduleOptions{}, fn)
		f.start(pawl.ScheduleOptions{}, fn)
		time.Sleep(time.Minute)
		want(t, "calls", calls.Load(), int32(1))
		want(t, "notices", len(f.jobFailures()), 1)
	})
}

func TestJobThatKillsItsNodesIsGivenUp(t *testing.T) {
	for attempts, starts := range map[int]int32{0: 2, 1: 1, 3: 3} {
		withFleet(t, func(t *testing.T, f *fleet) {
			o := pawl.ScheduleOptions{Attempts: attempts}
			fn, calls := counted(die)
			for range 4 {
				f.start(o, fn)
			}
			time.Sleep(10 * time.Minute)
			f.start(o, fn)
			time.Sleep(time.Minute)
			want(t, "calls", calls.Load(), starts)
			f.wantHistory(fmt.Sprintf("last: tick 0 attempt %d failed; next: 1", starts))
			want(t, "notices", len(f.jobFailures()), 1)
			time.Sleep(49*time.Minute + time.Second)
			want(t, "calls after the next tick", calls.Load(), starts+1)
		})
	}
}

func TestJobAttemptsSurviveRestarts(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := counted(die)
		f.start(pawl.ScheduleOptions{}, fn)
		f.wantHistory("now: tick 0 attempt 1 running; next: 1")
		time.Sleep(time.Minute)
		f.wantHistory("last: tick 0 attempt 1 died; next: 1")
		for range 3 {
			f.start(pawl.ScheduleOptions{}, fn)
			time.Sleep(time.Minute)
		}
		want(t, "calls", calls.Load(), int32(2))
		if last := f.job().Last; !strings.HasPrefix(last.Node, "node-1 ") || !strings.Contains(last.Error, "no attempts left") {
			t.Errorf("got %+v, want the node that died last, and the reason", last)
		}
	})
}

func TestTickWithoutAttemptsHasNoMinimumHold(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{Attempts: 1}
		fn, _ := counted(die)
		f.start(o, fn)
		time.Sleep(30 * time.Minute)
		f.add(pawl.Options{MinHold: 55 * time.Minute}).run(o, succeed)
		time.Sleep(31 * time.Minute)
		f.wantHistory("last: tick 1 attempt 1 succeeded; success: tick 1 attempt 1 succeeded; next: 2")
	})
}

func TestJobShutdownUsesNoAttempt(t *testing.T) {
	for name, shutDown := range map[string]func(*jobNode){
		"context": func(n *jobNode) { n.stop() },
		"Close":   func(n *jobNode) { n.locks.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				o := pawl.ScheduleOptions{Attempts: 1}
				for range 3 {
					n := f.start(o, workFor(5*time.Minute))
					time.Sleep(time.Minute)
					shutDown(n)
					<-n.done
					f.wantHistory("last: tick 0 attempt 1 interrupted; next: 1")
				}
				f.start(o, succeed)
				f.wantHistory("last: tick 0 attempt 1 succeeded; success: tick 0 attempt 1 succeeded; next: 1")
			})
		})
	}
}

func TestJobThatWasNotStartedUsesNoAttempt(t *testing.T) {
	for name, interrupt := range map[string]func(*jobNode){
		"shutdown": func(n *jobNode) { n.stop() },
		"loss":     func(n *jobNode) { n.Expire("job") },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				o := pawl.ScheduleOptions{Attempts: 1}
				fn, calls := counted(func(ctx context.Context, _ *jobNode) error { return ctx.Err() })
				n := f.add(pawl.Options{})
				requests := 0
				n.onHistory(func(context.Context) error {
					requests++
					if requests == 2 { // the write of the start is applied, and the run cannot begin
						defer synctest.Wait()
						defer interrupt(n)
					}
					return nil
				})
				n.run(o, fn)
				time.Sleep(time.Minute)
				f.start(o, fn)
				f.wantHistory("last: tick 0 attempt 1 succeeded; success: tick 0 attempt 1 succeeded; next: 1")
				want(t, "calls", calls.Load(), int32(1))
			})
		})
	}
}

func TestJobRunsOnceWhateverBecomesOfItsHistory(t *testing.T) {
	for name, fault := range map[string]func(context.Context) error{
		"fails":       func(context.Context) error { return errors.New("connection reset") },
		"denied":      func(context.Context) error { return pawl.ErrDenied },
		"unsupported": func(context.Context) error { return errors.ErrUnsupported },
		"hangs":       hang,
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				fn, calls := counted(workFor(time.Second))
				for range 2 {
					n := f.add(pawl.Options{MaxHold: 2 * time.Second})
					n.onHistory(fault)
					n.run(pawl.ScheduleOptions{Attempts: 1}, fn)
				}
				time.Sleep(150 * time.Minute)
				want(t, "calls", calls.Load(), int32(3))
				want(t, "notices", len(f.jobFailures()), 0)
			})
		})
	}
}

func TestJobWithUnreadableCountIsRun(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{Attempts: 1}
		f.start(o, die)
		time.Sleep(time.Minute)
		n := f.add(pawl.Options{})
		n.onHistory(func(context.Context) error { return errors.New("connection reset") })
		n.run(o, succeed)
		time.Sleep(time.Minute)
		n.history.Store(nil) // the node stores the outcome as soon as it can
		time.Sleep(2 * time.Minute)
		f.wantHistory("last: tick 0 attempt 1 succeeded; success: tick 0 attempt 1 succeeded; next: 1")
	})
}

func TestJobHistoryFollowsTheRuns(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.wantHistory("")
		fn := func(ctx context.Context, _ *jobNode) error {
			time.Sleep(10 * time.Minute)
			if pawl.Tick(ctx).Sub(f.epoch) == 2*time.Hour {
				return errors.New("\xff" + strings.Repeat("é", 1e4))
			}
			return nil
		}
		for range 2 {
			f.start(pawl.ScheduleOptions{SkipMissed: true}, fn)
		}
		f.wantHistory("next: 1")
		time.Sleep(65 * time.Minute)
		f.wantHistory("now: tick 1 attempt 1 running; next: 2")
		time.Sleep(time.Hour)
		f.wantHistory("now: tick 2 attempt 1 running; last: tick 1 attempt 1 succeeded; success: tick 1 attempt 1 succeeded; next: 3")
		time.Sleep(10 * time.Minute)
		f.wantHistory("last: tick 2 attempt 1 failed; success: tick 1 attempt 1 succeeded; next: 3")
		last := f.job().Last
		want(t, "duration", last.Duration, 10*time.Minute)
		want(t, "start", last.Started.Equal(last.Tick), true)
		if len(last.Error) > 512 || !strings.HasPrefix(last.Error, "éé") || !strings.HasPrefix(last.Node, "node-") {
			t.Errorf("got the node %q and the error %q", last.Node, last.Error)
		}
	})
}

func TestJobHistoryHasTheJitter(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.start(pawl.ScheduleOptions{SkipMissed: true, Jitter: 20 * time.Minute}, succeed)
		want(t, "jitter", f.job().Jitter, 20*time.Minute)
	})
}

func TestJobHistoryShowsALoss(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.start(pawl.ScheduleOptions{}, workFor(time.Hour))
		time.Sleep(time.Minute)
		n.Break(errors.New("connection refused"))
		time.Sleep(5 * time.Minute)
		f.wantHistory("last: tick 0 attempt 1 died; next: 1")
		n.Break(nil)
		time.Sleep(2 * time.Minute)
		f.wantHistory("now: tick 0 attempt 2 running; last: tick 0 attempt 1 lost; next: 1")
		if text := f.job().Last.Error; strings.Count(text, `"job": lost`) > 1 || !strings.Contains(text, "lost: expired") {
			t.Errorf("got the error %q, want the loss once", text)
		}
	})
}

func TestJobHistoryNamesTheLossOfItsTick(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.start(pawl.ScheduleOptions{}, func(ctx context.Context, _ *jobNode) error { return hang(ctx) })
		time.Sleep(time.Minute)
		n.Expire("job@2000-01-01T00:00:00Z")
		want(t, "error", f.job().Last.Error, `context canceled; pawl: "job@2000-01-01T00:00:00Z": lost: revoked`)
	})
}

func TestJobHistoryKeepsALaterRun(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		cutOff := f.start(pawl.ScheduleOptions{}, workFor(time.Hour))
		time.Sleep(time.Minute)
		cutOff.Break(errors.New("connection refused"))
		f.start(pawl.ScheduleOptions{}, succeed)
		time.Sleep(5 * time.Minute)
		cutOff.Break(nil)
		time.Sleep(2 * time.Minute)
		f.wantHistory("last: tick 0 attempt 2 succeeded; success: tick 0 attempt 2 succeeded; next: 1")
	})
}

// In a deployment, a new node reads the history before the old one stores its outcome, and writes it back afterwards.
func TestJobOutcomeSurvivesANodeThatStarts(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{SkipMissed: true}
		old := f.start(o, workFor(time.Hour))
		time.Sleep(61 * time.Minute)
		starting := f.add(pawl.Options{})
		starting.onHistory(func(context.Context) error {
			time.Sleep(time.Second)
			return nil
		})
		starting.run(o, succeed)
		time.Sleep(1500 * time.Millisecond)
		old.locks.Close()
		time.Sleep(time.Second)
		f.wantHistory("last: tick 1 attempt 1 interrupted; next: 2")
	})
}

func TestJobHistoryIsBoundedAndExpires(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		size := func() int {
			r, err := f.backend.Result(t.Context(), "@job:job")
			wantIs(t, err, nil)
			return len(r.Value)
		}
		for range 50 { // each tick leaves a count
			n := f.start(pawl.ScheduleOptions{}, die)
			time.Sleep(time.Minute)
			n.locks.Close()
			time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(time.Hour)))
		}
		if size() > 4096 { // ten runs
			t.Errorf("the history has %d bytes", size())
		}
		time.Sleep(7*24*time.Hour - time.Minute)
		f.wantHistory("last: tick 49 attempt 1 died; next: 50")
		time.Sleep(2 * time.Minute)
		f.wantHistory("")
	})
}

func TestJobsAreListedAndDeleted(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		fn, calls := counted(succeed)
		f.start(pawl.ScheduleOptions{}, fn)
		synctest.Wait()
		wantIs(t, f.backend.PutResult(ctx, "@job:damaged", []byte("{}"), time.Hour), nil)
		list := func(prefix string) (names string, last error) {
			for job, err := range f.observer.Jobs(ctx, prefix) {
				names += job.Name
				last = err
			}
			return names, last
		}
		names, err := list("")
		want(t, "jobs", names, "job")
		wantIs(t, err, pawl.ErrInvalid)
		names, err = list("x")
		want(t, "jobs with another prefix", names, "")
		wantIs(t, err, nil)

		wantIs(t, f.observer.DeleteJob(ctx, "damaged"), nil)
		wantIs(t, f.observer.DeleteJob(ctx, "job"), nil)
		wantIs(t, f.observer.DeleteJob(ctx, "job"), pawl.ErrNotHeld)
		wantIs(t, f.observer.DeleteJob(ctx, ""), pawl.ErrInvalid)
		f.wantHistory("")
		f.start(pawl.ScheduleOptions{}, fn)
		synctest.Wait()
		want(t, "calls", calls.Load(), int32(1))
	})
}

// racingDeletion lets another caller act between the read and the deletion of a history.
type racingDeletion struct {
	*memlock.Driver
	meanwhile func(driver.Result)
}

func (d racingDeletion) DeleteResult(ctx context.Context, r driver.Result) error {
	d.meanwhile(r)
	return d.Driver.DeleteResult(ctx, r)
}

func TestJobDeletionBlamesOnlyAHistoryThatWasWrittenAgain(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx := t.Context()
		deleteWhile := func(meanwhile func(driver.Result)) error {
			locks := pawl.New(racingDeletion{f.backend.Share(), meanwhile})
			defer locks.Close()
			return locks.DeleteJob(ctx, "job")
		}
		f.start(pawl.ScheduleOptions{}, succeed)
		synctest.Wait()
		wantIs(t, deleteWhile(func(driver.Result) { time.Sleep(61 * time.Minute) }), pawl.ErrHeld)
		wantIs(t, deleteWhile(func(r driver.Result) { f.backend.DeleteResult(ctx, r) }), nil)
	})
}

func TestJobHistoryNeedsABackendWithResults(t *testing.T) {
	locks := pawl.New(struct{ driver.Driver }{memlock.New()})
	defer locks.Close()
	_, err := locks.Job(t.Context(), "job")
	wantIs(t, err, errors.ErrUnsupported)
	wantIs(t, locks.DeleteJob(t.Context(), "job"), errors.ErrUnsupported)
	wantIs(t, locks.PauseJob(t.Context(), "job", "", ""), errors.ErrUnsupported)
	wantIs(t, locks.ResumeJob(t.Context(), "job"), errors.ErrUnsupported)
	wantIs(t, locks.RerunJob(t.Context(), "job", time.Now(), 1), errors.ErrUnsupported)
	job := locks.Schedule("job", time.Hour)
	wantIs(t, job.With(pawl.ScheduleOptions{Retries: 1}).Run(t.Context(), nothing), errors.ErrUnsupported)
	wantIs(t, job.RunTick(t.Context(), time.Now().Truncate(time.Hour), 0, nothing), errors.ErrUnsupported)
	err = nil
	for _, err = range locks.Jobs(t.Context(), "") {
	}
	wantIs(t, err, errors.ErrUnsupported)
}

// The history and the result of a tick are stored formats.
func TestJobStoredForms(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		const stored = `0000000000000001001{"last":{"hold":"a:1","tick":"1999-12-31T23:00:00Z","started":"1999-12-31T23:00:01Z",` +
			`"ns":5,"node":"n","attempt":1,"outcome":"failed","error":"e"},"success":{"hold":"a:0",` +
			`"tick":"1999-12-31T22:00:00Z","started":"1999-12-31T22:00:01Z","node":"n","attempt":2,"outcome":"succeeded"},` +
			`"next":"2000-01-01T00:00:00Z","unfinished":[{"tick":"2000-01-01T00:00:00Z","starts":1}]}`
		wantIs(t, f.backend.PutResult(t.Context(), "@job:job", []byte(stored), time.Hour), nil)
		f.wantHistory("last: tick -1 attempt 1 failed; success: tick -2 attempt 2 succeeded; next: 0")
		f.start(pawl.ScheduleOptions{}, succeed)
		f.wantHistory("last: tick 0 attempt 2 succeeded; success: tick 0 attempt 2 succeeded; next: 1")
		tick, err := f.backend.Result(t.Context(), "job@2000-01-01T00:00:00Z")
		wantIs(t, err, nil)
		want(t, "result of the tick", string(tick.Value), `"2000-01-01T01:00:00Z"`+"\t")
	})
}

func TestJobGrace(t *testing.T) {
	o := pawl.ScheduleOptions{Grace: 10 * time.Minute}
	failAfter := func(context.Context, *jobNode) error {
		time.Sleep(5 * time.Minute)
		return errors.New("no paper")
	}
	for name, c := range map[string]struct {
		fn       jobFunc
		meantime func(*jobNode)
		returns  time.Duration
		outcome  string
	}{
		"lets a run finish":         {workFor(5 * time.Minute), func(*jobNode) {}, 5 * time.Minute, "succeeded"},
		"lets a run fail":           {failAfter, func(*jobNode) {}, 5 * time.Minute, "failed"},
		"ends":                      {workFor(time.Hour), func(*jobNode) {}, 11 * time.Minute, "interrupted"},
		"does not outlast the lock": {workFor(time.Hour), func(n *jobNode) { n.Expire("job") }, 2 * time.Minute, "lost"},
		"does not outlast Close":    {workFor(time.Hour), func(n *jobNode) { n.locks.Close() }, 2 * time.Minute, "interrupted"},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				n := f.start(o, c.fn)
				time.Sleep(time.Minute)
				n.stop()
				time.Sleep(time.Minute)
				c.meantime(n)
				<-n.done
				wantIs(t, n.err, context.Canceled)
				want(t, "Run returned after", time.Since(f.epoch), c.returns)
				want(t, "outcome", f.job().Last.Outcome, c.outcome)
			})
		})
	}
}

func TestJobGraceDoesNotDelayAnIdleNode(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.start(pawl.ScheduleOptions{}, workFor(time.Hour))
		synctest.Wait()
		idle := f.start(pawl.ScheduleOptions{Grace: time.Hour}, succeed)
		time.Sleep(time.Minute)
		idle.stop()
		<-idle.done
		want(t, "Run returned after", time.Since(f.epoch), time.Minute)
	})
}

func TestJobGraceEndsWithAnOuterLease(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		time.AfterFunc(2*time.Minute, func() { f.backend.Expire("a-region") })
		var cause error
		f.observer.Mutex("a-region").Do(ctx, func(ctx context.Context) error {
			job := f.observer.Schedule("job", time.Hour).With(pawl.ScheduleOptions{Grace: time.Hour})
			return job.Run(ctx, func(ctx context.Context) error {
				<-ctx.Done()
				cause = context.Cause(ctx)
				return cause
			})
		})
		wantIs(t, cause, pawl.ErrLost)
		want(t, "Run returned after", time.Since(f.epoch), 2*time.Minute)
	})
}

func TestJobGraceEndsWithEitherOfTwoOuterLeases(t *testing.T) {
	for _, lost := range []string{"a-region", "b-shard"} {
		withFleet(t, func(t *testing.T, f *fleet) {
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			time.AfterFunc(2*time.Minute, func() { f.backend.Expire(lost) })
			var cause error
			pawl.All(f.observer.Mutex("a-region"), f.observer.Mutex("b-shard")).Do(ctx, func(ctx context.Context) error {
				job := f.observer.Schedule("job", time.Hour).With(pawl.ScheduleOptions{Grace: time.Hour})
				return job.Run(ctx, func(ctx context.Context) error {
					<-ctx.Done()
					cause = context.Cause(ctx)
					return cause
				})
			})
			wantIs(t, cause, pawl.ErrLost)
			wantText(t, cause, lost)
			want(t, "Run returned after", time.Since(f.epoch), 2*time.Minute)
		})
	}
}

func TestJobOptionsAreChecked(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		for _, o := range []pawl.ScheduleOptions{{Attempts: -1}, {Grace: -1}, {Jitter: -1}, {Retries: -1}, {RetryDelay: -1}} {
			n := f.start(o, succeed)
			<-n.done
			wantIs(t, n.err, pawl.ErrInvalid)
		}
		wantIs(t, f.observer.Schedule("job", time.Hour).Run(t.Context(), nil), pawl.ErrInvalid)
	})
}

func TestTurnRunKeepsAHistory(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		job := f.observer.Schedule("job", time.Hour)
		run := func(fn func(context.Context) error) error {
			turn, err := job.Try(t.Context(), time.Now().Truncate(time.Hour))
			if err != nil {
				return err
			}
			return turn.Run(t.Context(), fn)
		}
		wantIs(t, run(func(context.Context) error { return nil }), nil)
		wantIs(t, run(nil), pawl.ErrHeld)
		time.Sleep(time.Hour)
		noPaper := errors.New("no paper")
		wantIs(t, run(func(context.Context) error { return noPaper }), noPaper)
		f.wantHistory("last: tick 1 attempt 1 failed; success: tick 0 attempt 1 succeeded; next: 2")
		time.Sleep(time.Hour)
		func() {
			defer func() { want(t, "panic", recover(), any(noPaper)) }()
			run(func(context.Context) error { panic(noPaper) })
		}()
		f.wantHistory("last: tick 2 attempt 1 panicked; success: tick 0 attempt 1 succeeded; next: 3")
		wantIs(t, run(nil), pawl.ErrHeld)
	})
}

// withTurn runs test with the first tick, which a node has acquired by Try.
func withTurn(t *testing.T, o pawl.Options, test func(t *testing.T, f *fleet, n *jobNode, turn *pawl.Turn)) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.add(o)
		n.stop = func() {}
		close(n.done)
		turn, err := n.locks.Schedule("job", time.Hour).Try(t.Context(), f.epoch)
		if err != nil {
			t.Fatal(err)
		}
		test(t, f, n, turn)
	})
}

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestTurnRunThatTimesOutHasFailed(t *testing.T) {
	withTurn(t, pawl.Options{}, func(t *testing.T, f *fleet, _ *jobNode, turn *pawl.Turn) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantIs(t, turn.Run(ctx, hang), context.DeadlineExceeded)
		f.wantHistory("last: tick 0 attempt 1 failed; next: 1")
	})
}

func TestTurnRunDoesNotStartAfterALoss(t *testing.T) {
	withTurn(t, pawl.Options{TTL: 2 * time.Second}, func(t *testing.T, _ *fleet, n *jobNode, turn *pawl.Turn) {
		n.Break(errors.New("partition"))
		n.onHistory(hang)
		err := turn.Run(t.Context(), func(context.Context) error {
			t.Error("VIOLATION: the function was called without its locks")
			return nil
		})
		wantIs(t, err, pawl.ErrUnavailable)
	})
}

func TestTurnRunKeepsItsDeadlineFromASlowHistory(t *testing.T) {
	withTurn(t, pawl.Options{}, func(t *testing.T, _ *fleet, n *jobNode, turn *pawl.Turn) {
		n.onHistory(hang)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		wantIs(t, turn.Run(ctx, func(ctx context.Context) error { return workFor(time.Second)(ctx, n) }), nil)
	})
}

func TestTurnRunRetriesItsOutcome(t *testing.T) {
	withTurn(t, pawl.Options{}, func(t *testing.T, f *fleet, n *jobNode, turn *pawl.Turn) {
		turn.Run(t.Context(), func(context.Context) error {
			n.onHistory(func(context.Context) error {
				n.history.Store(nil)
				return errors.New("connection reset")
			})
			return nil
		})
		f.wantHistory("last: tick 0 attempt 1 succeeded; success: tick 0 attempt 1 succeeded; next: 1")
	})
}

func TestJobKeepsItsCountIfItsTickIsNotRecorded(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{Attempts: 1}
		fn, calls := counted(func(context.Context, *jobNode) error {
			time.Sleep(2 * time.Minute)
			return nil
		})
		n := f.start(o, fn)
		time.Sleep(time.Second)
		n.Break(errors.New("outage"))
		time.Sleep(90 * time.Second)
		n.Break(nil)
		time.Sleep(time.Minute)
		f.start(o, fn)
		time.Sleep(10 * time.Minute)
		want(t, "calls", calls.Load(), int32(1))
	})
}

func TestJobThatLosesOnlyItsTickHasSucceeded(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := counted(func(_ context.Context, n *jobNode) error {
			n.Expire("job@2000-01-01T00:00:00Z")
			return nil
		})
		for range 2 {
			f.start(pawl.ScheduleOptions{Attempts: 1}, fn)
			time.Sleep(time.Minute)
		}
		want(t, "calls", calls.Load(), int32(1))
		want(t, "notices", len(f.jobFailures()), 0)
		f.wantHistory("last: tick 0 attempt 1 succeeded; success: tick 0 attempt 1 succeeded; next: 1")
	})
}

func TestJobMayReturnANilPointerAsItsError(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.start(pawl.ScheduleOptions{}, func(context.Context, *jobNode) error { return (*fs.PathError)(nil) })
		f.wantHistory("last: tick 0 attempt 1 failed; next: 1")
	})
}

func TestJobThatSucceedsDuringCloseHasNotFailed(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n := f.start(pawl.ScheduleOptions{}, func(ctx context.Context, _ *jobNode) error {
			<-ctx.Done()
			return nil
		})
		time.Sleep(time.Minute)
		n.locks.Close()
		want(t, "notices", len(f.jobFailures()), 0)
		f.wantHistory("last: tick 0 attempt 1 succeeded; success: tick 0 attempt 1 succeeded; next: 1")
	})
}

func TestJobThatSkipsMissedTicksSurvivesARollingDeployment(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{SkipMissed: true}
		old := f.start(o, workFor(30*time.Minute))
		time.Sleep(70 * time.Minute)
		f.start(o, succeed)
		time.Sleep(time.Minute)
		old.stop()
		time.Sleep(time.Minute)
		f.wantHistory("last: tick 1 attempt 1 succeeded; success: tick 1 attempt 1 succeeded; next: 2")
	})
}

// A job is overdue when its next tick is in the past, so that tick must not advance while the job cannot run.
func TestBlockedJobStaysOverdue(t *testing.T) {
	for _, o := range []pawl.ScheduleOptions{{}, {SkipMissed: true}, {SkipMissed: true, Jitter: 20 * time.Minute}} {
		withFleet(t, func(t *testing.T, f *fleet) {
			f.start(o, succeed)
			f.start(o, succeed)
			f.until("90m")
			blocker, err := f.observer.Mutex("job").Lock(t.Context())
			wantIs(t, err, nil)
			for _, at := range []string{"170m", "230m"} {
				f.until(at)
				want(t, "next tick at "+at, f.job().Next.Sub(f.epoch), 2*time.Hour)
			}
			f.start(o, succeed)
			want(t, "next tick after a node has started", f.job().Next.Sub(f.epoch), 2*time.Hour)
			blocker.Unlock()
			f.until("270m")
			f.wantHistory("last: tick 4 attempt 1 succeeded; success: tick 4 attempt 1 succeeded; next: 5")
		})
	}
}

func TestBlockedJobFollowsAnEditedPlan(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{SkipMissed: true}
		blocker, err := f.observer.Mutex("job").Lock(t.Context())
		wantIs(t, err, nil)
		old := f.start(o, succeed)
		f.until("90m")
		f.wantHistory("next: 1")
		old.stop()
		blocker.Unlock()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		f.observer.Schedule("job", day).With(o).Run(ctx, nothing)
		f.wantHistory("next: 24")
	})
}

func TestJobHistoryFollowsAnEditedPlan(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		ctx, stop := context.WithTimeout(t.Context(), 150*time.Second)
		defer stop()
		f.start(pawl.ScheduleOptions{SkipMissed: true}, succeed)
		f.observer.Schedule("job", time.Minute).Run(ctx, func(context.Context) error { return nil })
		time.Sleep(5 * time.Minute)
		want(t, "next tick", f.job().Next.Sub(f.epoch), time.Hour)
	})
}
