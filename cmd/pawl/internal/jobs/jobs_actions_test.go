package jobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/memlock"
)

// hourlyJobs has hourly jobs in memory, in fake time.
type hourlyJobs struct {
	t        *testing.T
	backend  *memlock.Driver
	operator *memlock.Driver
	locks    *pawl.Client // of the operator
	epoch    time.Time
	duration time.Duration // of a run
	options  pawl.ScheduleOptions
	stop     func()

	mu      sync.Mutex
	failure error
	runs    map[string]int // the successes of "NAME HOUR"
}

func withHourlyJobs(t *testing.T, test func(h *hourlyJobs)) {
	synctest.Test(t, func(t *testing.T) {
		h := &hourlyJobs{t: t, backend: memlock.New(), epoch: time.Now().UTC(), duration: time.Minute,
			runs: map[string]int{}, stop: func() {}}
		h.operator = h.backend.Share()
		h.locks = quietClient(h.operator)
		defer h.backend.Close()
		defer h.locks.Close()
		defer func() { h.stop() }()
		test(h)
	})
}

func quietClient(d *memlock.Driver) *pawl.Client {
	return pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
}

// start starts a node with the jobs job0, job1 and so on.
func (h *hourlyJobs) start(jobs int) {
	ctx, cancel := context.WithCancel(h.t.Context())
	node := quietClient(h.backend.Share())
	var running sync.WaitGroup
	for i := range jobs {
		name := fmt.Sprint("job", i)
		running.Go(func() {
			node.Schedule(name, time.Hour).With(h.options).Run(ctx, func(ctx context.Context) error {
				select {
				case <-time.After(h.duration):
				case <-ctx.Done():
					return ctx.Err()
				}
				return h.finish(ctx, name)
			})
		})
	}
	h.stop = func() {
		cancel()
		running.Wait()
		node.Close()
	}
}

func (h *hourlyJobs) finish(ctx context.Context, name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failure == nil {
		h.runs[fmt.Sprint(name, " ", pawl.Tick(ctx).Sub(h.epoch).Hours())]++
	}
	return h.failure
}

func (h *hourlyJobs) failWith(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failure = err
}

// until sleeps until five minutes after a tick.
func (h *hourlyJobs) until(hour int) {
	time.Sleep(time.Until(h.epoch.Add(time.Duration(hour)*time.Hour + 5*time.Minute)))
}

// failUntil lets the ticks up to that hour fail, apart from that of hour 0.
func (h *hourlyJobs) failUntil(hour int) {
	h.until(0)
	h.failWith(errors.New("no paper"))
	h.until(hour)
	h.failWith(nil)
}

func (h *hourlyJobs) tick(hour int) string {
	return "--tick " + h.epoch.Add(time.Duration(hour)*time.Hour).Format(time.RFC3339)
}

func (h *hourlyJobs) wantRuns(nameAndHour string, want int) {
	h.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if got := h.runs[nameAndHour]; got != want {
		h.t.Errorf("%s has succeeded %d times, want %d", nameAndHour, got, want)
	}
}

// jobs runs the action of pawl jobs, and checks its exit code and that its output matches each pattern.
func (h *hourlyJobs) jobs(args string, code int, patterns ...string) {
	h.t.Helper()
	var out strings.Builder
	var flags actionFlags
	c := &cobra.Command{}
	c.Flags().Bool("json", false, "")
	flags.add(c, "json")
	c.SetContext(h.t.Context())
	c.SetIn(strings.NewReader(""))
	c.SetOut(&out)
	if err := errors.Join(c.ParseFlags(strings.Fields(args)), flags.parse(c.Flags())); err != nil {
		h.t.Fatal(err)
	}

	g := &cmdkit.Globals{Timeout: 10 * time.Second,
		Log: console.Printer{Out: console.Output{Raw: &out, Redactor: console.NewRedactor()}}}
	r := &cmdkit.Reader{Target: cmdkit.Target{URL: "mem:"}}
	jobs, err := readJobs(h.t.Context(), g, h.locks, r, "job")
	if err != nil {
		h.t.Fatal(err)
	}
	got := 0
	if f, ok := errors.AsType[*exit.Failure](bulkAction{&flags, g, h.locks, r.Target, "job", jobs}.run(c)); ok {
		got = f.Code
		g.Log.Fail(f.Text, f.Hint)
	}

	if got != code {
		h.t.Errorf("pawl jobs %s: exit code %d, want %d:\n%s", args, got, code, &out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out.String()) {
			h.t.Errorf("pawl jobs %s: no match for %s in:\n%s", args, pattern, &out)
		}
	}
}

// after calls f after d, while the test goes on.
func (h *hourlyJobs) after(d time.Duration, f func() error) {
	time.AfterFunc(d, func() {
		if err := f(); err != nil {
			h.t.Error(err)
		}
	})
}

func TestPlainRerunNamesTheCommandForOutstandingTicks(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(3)
		h.failUntil(2)
		h.jobs("--rerun --wait", 0, `changed 3 of 3`, `leaves alone: 3\. .*\n  pawl jobs .*--rerun --all job$`, `3 of 3 reruns have succeeded`)
		h.wantRuns("job0 1", 0)
		h.wantRuns("job0 2", 1)

		h.jobs("--pause --reason upgrade", 0)
		h.jobs("--rerun", 0, `changed 0 of 3`, `their jobs are paused: 3`)
		h.jobs("--rerun --all", 1, `changed 0 of 3`, `it is paused.*likewise 2 more`)
		h.until(3)
		h.jobs("--resume", 0)
		h.jobs("--rerun --wait", 0, `changed 0 of 3`, `leaves alone: 3`)
		h.jobs("--rerun --all --wait", 0, `changed 3 of 3 jobs in .*\n.*3 of 3 reruns have succeeded\n\z`)
		h.wantRuns("job0 1", 1)
		h.wantRuns("job0 3", 0)
		h.jobs("--rerun --wait "+h.tick(3), 0, `3 of 3 reruns have succeeded`)
		h.wantRuns("job0 3", 1)
	})
}

func TestDryRunWritesNothing(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(2)
		h.failUntil(1)
		h.until(2)
		h.stop()
		if err := h.locks.PauseJob(h.t.Context(), "job1", "me", "dispute"); err != nil {
			t.Fatal(err)
		}
		writes := func() int { return h.operator.Calls("PutResult") + h.operator.Calls("Enter") }
		before := writes()
		for args, pattern := range map[string]string{
			"--rerun --all --wait":             `^job0 +would request a rerun of the tick`,
			"--rerun --succeeded " + h.tick(2): `^job0 +would request a rerun of the tick`,
			"--dismiss --all":                  `^job1 +would dismiss the tick`,
			"--pause --reason upgrade":         `^job0 +would be paused$`,
			"--resume":                         `^job1 +would be resumed from: dispute$`,
		} {
			h.jobs(args+" --dry-run", 0, pattern, `would change \d of 2`)
		}
		if before == 0 || writes() != before {
			t.Errorf("%d writes before the dry runs, and %d after them", before, writes())
		}
	})
}

func TestSucceededTickIsRepeatedOnceForAllJobs(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(3)
		h.until(2)
		repeat := "--rerun --succeeded --wait " + h.tick(1)
		h.jobs("--rerun "+h.tick(1), 0, `has succeeded\. .*with --succeeded \(and likewise 2 more\)$`)
		h.jobs(repeat, 0, `changed 3 of 3`, `3 of 3 reruns have succeeded`)
		h.jobs(repeat, 0, `changed 0 of 3`, `repeated already.*--attempt 2$`, `3 of 3 reruns have succeeded`)
		h.wantRuns("job2 1", 2)

		h.failWith(errors.New("no paper"))
		h.jobs(repeat+" --attempt 2", 2, `^job2 +\S+ +attempt 3: no paper$`, `0 of 3 reruns have succeeded`)
		h.failWith(nil)
		h.jobs(repeat+" --attempt 2", 2, `attempt 3 has not succeeded`)
		h.jobs("--rerun --all --wait", 0, `3 of 3 reruns have succeeded`)
		h.wantRuns("job2 1", 3)
	})
}

func TestTickThatAppliesToNoJob(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(2)
		h.failUntil(1)
		h.until(2)
		wrong := "--tick " + h.epoch.Add(90*time.Minute).Format(time.RFC3339)
		for _, action := range []string{"--rerun ", "--rerun --succeeded ", "--dismiss "} {
			h.jobs(action+wrong, 1, `is not one of its ticks \(and likewise 1 more\)$`)
			h.jobs(action+h.tick(3), 1, `is not due yet`)
			h.jobs(action+h.tick(-5), 1, `#backfill-earlier-ticks`)
		}
		h.jobs("--rerun --succeeded "+h.tick(1), 1, `has not succeeded, so rerun it without --succeeded \(`)
		h.jobs("--dismiss "+h.tick(2), 0, `has succeeded`)

		// It applies to the older jobs.
		h.stop()
		h.start(3)
		h.until(3)
		h.jobs("--dismiss "+h.tick(1), 0, `changed 2 of 3`, `warning: job "job2" .*its history begins`)
		h.jobs("--dismiss "+h.tick(1), 0, `^job0 +dismissed the tick`)
	})
}

func TestDismissalWithdrawsAMistakenRerun(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(2)
		h.failUntil(2)
		h.until(3)
		h.jobs("--rerun --all", 0)
		h.jobs("--rerun --succeeded "+h.tick(3), 0)
		time.Sleep(30 * time.Second)
		h.jobs("--dismiss --all", 0, `^job1 +withdrew the request for the tick \S+, and dismissed it$`,
			`^job1 +withdrew the request for the tick \S+$`, `have started, and continue: 2`)
		h.until(4)
		h.wantRuns("job1 1", 1)
		h.wantRuns("job1 2", 0)
		h.wantRuns("job1 3", 1)
		h.jobs("--rerun --all", 0, `changed 0 of 2`)
	})
}

func TestRepeatedCommandWaitsForTheRerunsThatAreRunning(t *testing.T) {
	for _, selection := range []string{"", "--all", "--tick"} {
		withHourlyJobs(t, func(h *hourlyJobs) {
			if selection == "--tick" {
				selection = h.tick(1)
			}
			h.start(2)
			h.failUntil(1)
			h.jobs("--rerun "+selection, 0)
			time.Sleep(30 * time.Second)
			h.jobs("--rerun --wait "+selection, 0, `has begun$`, `changed 0 of 2`, `2 of 2 reruns have succeeded`)
			h.wantRuns("job1 1", 1)
		})
	}
}

func TestWaitEndsWithoutARerun(t *testing.T) {
	dismiss := func(h *hourlyJobs) error {
		_, err := h.locks.DismissTicks(h.t.Context(), "job0", pawl.TickSelection{All: true})
		return err
	}
	for _, c := range []struct {
		hour    int // 1 has failed, and 2 has succeeded
		event   func(*hourlyJobs) error
		failure string
	}{
		{1, dismiss, "its request was withdrawn"},
		{2, dismiss, "its request was withdrawn"},
		{1, func(h *hourlyJobs) error { return h.locks.PauseJob(h.t.Context(), "job0", "me", "stop") }, "its job was paused"},
		{1, func(h *hourlyJobs) error { return h.locks.DeleteJob(h.t.Context(), "job0") }, "its job was deleted"},
	} {
		withHourlyJobs(t, func(h *hourlyJobs) {
			h.start(1)
			h.failUntil(1)
			h.until(2)
			h.stop()
			h.after(10*time.Minute+time.Second/2, func() error { return c.event(h) })
			h.jobs(fmt.Sprintf("--rerun --wait --succeeded=%t %s", c.hour == 2, h.tick(c.hour)), 2, c.failure)
		})
	}
}

func TestWaitOutlastsATakeoverAndAFailover(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(1)
		h.failUntil(1)
		go func() {
			time.Sleep(30 * time.Second)
			h.stop()
			for range 3 {
				h.operator.Break(pawl.ErrUnavailable)
				time.Sleep(50 * time.Second)
				h.operator.Break(nil)
				time.Sleep(10 * time.Second)
			}
			h.start(1)
		}()
		h.jobs("--rerun --all --wait", 0, `1 of 1 reruns have succeeded`)
		h.wantRuns("job0 1", 1)
	})
}

func TestWaitEndsWhenTheBackendFails(t *testing.T) {
	for err, code := range map[error]int{pawl.ErrUnavailable: exit.Unavailable, pawl.ErrDenied: exit.Permission} {
		withHourlyJobs(t, func(h *hourlyJobs) {
			h.start(1)
			h.failUntil(1)
			time.AfterFunc(time.Second/2, func() { h.operator.Break(err) })
			began := time.Now()
			h.jobs("--rerun --all --wait", code, `0 of 1 reruns have succeeded so far`)
			if waited := time.Since(began); (waited > maxPollOutage) != (code == exit.Unavailable) {
				t.Errorf("%v: it has waited for %v", err, waited)
			}
		})
	}
}

// The history lists only the last runs, and more than those can end between two polls.
func TestWaitFindsSuccessesThatAreNoLongerListed(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(1)
		h.until(1)
		h.failUntil(2)
		h.until(3)
		for _, args := range []string{"--succeeded " + h.tick(1), "--all"} {
			w := &rerunWait{locks: h.locks}
			selection := pawl.TickSelection{All: true}
			if args != "--all" {
				selection = pawl.TickSelection{Tick: h.epoch.Add(time.Hour), Succeeded: true}
			}
			ticks, err := h.locks.RerunTicks(h.t.Context(), "job0", selection)
			time.Sleep(12 * time.Hour)
			waited := &waitedJob{name: "job0", ticks: ticks, further: func() (_ pawl.JobRun, _ bool) { return }}
			if err := errors.Join(err, w.poll(h.t.Context(), waited)); err != nil || w.succeeded != 1 {
				t.Errorf("%s: %d successes, failures %v, error %v", args, w.succeeded, w.failures, err)
			}
		}
	})
}

func TestActionsCostRequestsInProportionToTheJobs(t *testing.T) {
	requests := func(jobs int) (n []int) {
		withHourlyJobs(t, func(h *hourlyJobs) {
			h.start(jobs)
			h.failUntil(1)
			h.until(2)
			h.stop()
			for _, args := range []string{"--rerun --all", "--dismiss --all", "--rerun --succeeded " + h.tick(2), "--pause --reason x", "--resume"} {
				h.jobs(args, 0, fmt.Sprint("changed ", jobs, " of"))
				total := 0
				for _, method := range []string{"Result", "ListResults", "PutResult", "Enter", "Release", "Inspect"} {
					total += h.operator.Calls(method)
				}
				n = append(n, total)
			}
		})
		return n
	}
	few, many := requests(40), requests(400)
	for i := range few {
		if few[i] == 0 || many[i] > 11*few[i] {
			t.Errorf("after action %d: %d requests for 40 jobs, and %d for 400", i, few[i], many[i])
		}
	}
}

// The next tick fails before the oldest of 100 is rerun.
func TestRequestOutlastsAHundredLaterFailures(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(1)
		h.failUntil(100)
		h.failWith(errors.New("no paper"))
		h.stop()
		time.Sleep(54 * time.Minute)
		time.AfterFunc(2*time.Minute, func() { h.start(1) })
		time.AfterFunc(3*time.Minute+time.Second, func() { h.failWith(nil) })
		h.jobs("--rerun --wait "+h.tick(1), 0, `1 of 1 reruns have succeeded`)
		h.wantRuns("job0 1", 1)
	})
}

func TestWaitFailsIfTheHistoryWasReplaced(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(1)
		h.failUntil(1)
		h.until(2)
		h.stop()
		h.after(10*time.Minute+time.Second/2, func() error { // as a restart of Redis without its data
			h.operator.Break(pawl.ErrUnavailable)
			defer h.operator.Break(nil)
			other := quietClient(h.backend.Share())
			defer other.Close()
			err := other.DeleteJob(h.t.Context(), "job0")
			h.start(1)
			time.Sleep(5 * time.Second)
			return err
		})
		h.jobs("--rerun --all --wait", 2)
		h.wantRuns("job0 1", 0)
	})
}

func TestActionThatRepairsNothingFails(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(2)
		h.failUntil(1)
		h.until(2)
		h.jobs("--rerun --wait --attempt 7 "+h.tick(1), 1)
		h.jobs("--dismiss --attempt 7 "+h.tick(1), 1)
		h.jobs("--pause --reason x", 0)
		h.jobs("--rerun --all --wait", 1)
		h.jobs("--rerun --wait "+h.tick(1), 1)
		h.jobs("--rerun --wait --succeeded "+h.tick(2), 1)
		h.jobs("--rerun --wait --tick 1999-01-01T00:00:01Z", 1)
		h.jobs("--resume", 0)

		// The tick's own run is in progress, and is going to fail.
		time.Sleep(55*time.Minute + 10*time.Second)
		h.failWith(errors.New("no paper"))
		h.jobs("--rerun --wait "+h.tick(3), 2)
		h.wantRuns("job0 3", 0)
	})
}

func TestWaitFailsIfAJobRefusesATickThatNeedsItsRerun(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(2)
		h.failUntil(1)
		h.until(2)
		if err := h.locks.PauseJob(h.t.Context(), "job1", "me", "dispute"); err != nil {
			t.Fatal(err)
		}
		h.jobs("--rerun --all --wait", 2, `^job1 .*it is paused`, `1 of 2 reruns have succeeded`)
		h.jobs("--rerun --succeeded --wait "+h.tick(2), 2, `^job1 .*it is paused`)
		h.until(3)
		h.jobs("--rerun --succeeded --wait "+h.tick(3), 0, `1 of 1 reruns have succeeded`) // The pause has skipped it.
		h.jobs("--resume", 0)
		h.jobs("--rerun --succeeded --wait "+h.tick(1), 2, `^job1 .*has not succeeded`)
	})
}

func TestRetryIsLeftToItsNode(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.options = pawl.ScheduleOptions{Retries: 5, RetryDelay: 10 * time.Minute}
		h.start(1)
		h.failUntil(1)
		h.failWith(errors.New("no paper"))
		h.jobs("--rerun", 0, `changed 0 of 1`)
		h.jobs("--rerun "+h.tick(1), 0, `changed 0 of 1.*going to retry`)
		h.jobs("--rerun --wait "+h.tick(1), 2, `attempt 2: no paper$`) // It does not wait for the next retry.
	})
}

func TestDismissalOfAllWithdrawsARepeat(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(1)
		h.until(1)
		h.stop()
		h.jobs("--rerun --succeeded "+h.tick(1), 0)
		h.jobs("--dismiss --all", 0, `withdrew the request`)
	})
}

// The user confirms an overlap between the preview and the change, which can take any time.
func TestChangeAppliesOnlyToThePreviewedAttempt(t *testing.T) {
	for _, failure := range []error{nil, errors.New("no paper")} {
		withHourlyJobs(t, func(h *hourlyJobs) {
			h.start(1)
			h.failUntil(1)
			h.failWith(failure)
			flags := &actionFlags{rerun: true}
			change := &jobChange{job: &watch.Job{Name: "job0"}, selection: pawl.TickSelection{Tick: h.epoch.Add(time.Hour)}}
			if err := flags.preview(h.t.Context(), h.locks, change); err != nil {
				t.Fatal(err)
			}
			h.jobs("--rerun --all", 0)
			time.Sleep(2 * time.Minute)
			if err := flags.apply(h.t.Context(), h.locks, change); isRefusal(err) != (failure != nil) {
				t.Errorf("after a rerun that has returned %v: %v", failure, err)
			}
		})
	}
}

// The repeat has failed, and somebody has requested its rerun.
func TestRepeatedCommandAddsNoRepeat(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(1)
		h.until(2)
		repeat := "--rerun --succeeded --wait " + h.tick(1)
		h.failWith(errors.New("no paper"))
		h.jobs(repeat, 2, `attempt 2: no paper$`)
		h.failWith(nil)
		h.jobs("--rerun --all", 0)
		h.jobs(repeat, 0, `1 of 1 reruns have succeeded`)
		h.wantRuns("job0 1", 2)
	})
}

func TestOverlapIsConfirmedOnce(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		d := h.backend.Share()
		node := quietClient(d)
		ctx, cancel := context.WithCancel(h.t.Context())
		node.Schedule("job0", time.Hour).Run(ctx, func(context.Context) error {
			d.Break(pawl.ErrUnavailable)
			cancel()
			return nil
		})
		node.Close()
		h.until(1)

		rerun := "--rerun " + h.tick(0)
		h.jobs(rerun, exit.Usage, `would overlap the rerun`, `add --attempt N for each of the attempts \[1\]`)
		h.jobs(rerun+" --attempt 1", 0, `would overlap the rerun`, `changed 1 of 1`)
		h.jobs(rerun, 0, `changed 1 of 1`)
	})
}

func TestRecordOfAFailedRerunIsNoSuccess(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.start(1)
		h.failUntil(1)
		w, unlisted := &rerunWait{locks: h.locks}, &watch.Job{Name: "job0"}
		for _, failure := range []error{errors.New("no paper"), nil} {
			h.failWith(failure)
			h.jobs("--rerun --all", 0)
			time.Sleep(2 * time.Minute)
			succeeded, err := w.hasSucceeded(h.t.Context(), unlisted, h.epoch.Add(time.Hour), 2)
			if err != nil || succeeded != (failure == nil) {
				t.Errorf("after a rerun that has returned %v: %t, %v", failure, succeeded, err)
			}
		}
	})
}
