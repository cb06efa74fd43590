package jobs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// These tests are about jobs with more outstanding ticks than a list shows.

// call runs the tick of an hour of job0 at its time, as cron would.
func (h *hourlyJobs) call(hour int, fn func(context.Context) error) {
	h.until(hour)
	h.locks.Schedule("job0", time.Hour).RunTick(h.t.Context(), h.epoch.Add(time.Duration(hour)*time.Hour), 0, fn)
}

func (h *hourlyJobs) printJob() string {
	var out strings.Builder
	job, err := h.locks.Job(h.t.Context(), "job0")
	if err := errors.Join(err, printJob(&out, watch.JudgeJob(job, time.Now()), "mem:")); err != nil {
		h.t.Fatal(err)
	}
	return out.String()
}

// miss lets job0 have no node for the given number of ticks after the first. A history lasts for a week without one.
func (h *hourlyJobs) miss(ticks int) {
	h.call(0, func(context.Context) error { return nil })
	for hour := 100; hour < ticks; hour += 100 {
		h.until(hour)
		entry, err := h.backend.Result(h.t.Context(), "@job:job0")
		if err := errors.Join(err, h.backend.PutResult(h.t.Context(), entry.Name, entry.Value, 200*time.Hour)); err != nil {
			h.t.Fatal(err)
		}
	}
	h.until(ticks + 1)
	h.duration = 20 * time.Millisecond
	h.start(1)
	time.Sleep(2 * time.Minute)
}

func TestWaitGoesOnUntilAllTicksAreDone(t *testing.T) {
	for _, missed := range []int{120, 420} {
		withHourlyJobs(t, func(h *hourlyJobs) {
			h.miss(missed)
			h.jobs("--rerun --all --wait", 0, fmt.Sprintf(`%d of %[1]d reruns have succeeded`, missed))
			for hour := 1; hour <= missed; hour++ {
				h.wantRuns(fmt.Sprint("job0 ", hour), 1)
			}
		})
	}
}

func TestWaitReportsEachFailureOfManyTicks(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.miss(320)
		h.failWith(errors.New("no paper"))
		h.jobs("--rerun --all --wait --attempt 0", 2, `0 of 320 reruns have succeeded`, `2000-01-06T18:00:00-12:00 +attempt 1: (no paper|failed)`)
	})
}

func TestActionsCountTheTicksThatTheyDoNotList(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.miss(320)
		for _, text := range []string{"320 ticks, the oldest 1999-12-31T13:00:00-12:00", "120 more outstanding ticks are not listed"} {
			if out := h.printJob(); !strings.Contains(out, text) {
				t.Errorf("no %q in:\n%s", text, out)
			}
		}
		h.jobs("--rerun --all --dry-run", 0, `also covers up to 120 outstanding ticks.*\n.*would change 1 of 1 jobs.*\n\z`)
		h.jobs("--rerun --all --dry-run --attempt 1", 0, `leaves alone: 320\.`)
		h.jobs("--dismiss "+h.tick(150), 0, `dismissed the tick`)
		h.jobs("--dismiss --all", 0, `also covers up to 119 outstanding ticks`)
		h.jobs("--rerun --wait "+h.tick(160), 0, `1 of 1 reruns`)
		h.wantRuns("job0 160", 1)
	})
}

// failErratically lets the first ticks of job0 fail and panic in turn, so that each needs a series of its own.
func (h *hourlyJobs) failErratically(ticks int) {
	for hour := range ticks {
		h.call(hour, func(context.Context) error {
			if hour%2 == 0 {
				panic("no paper")
			}
			return errors.New("no paper")
		})
	}
}

// The next tick fails before the oldest is rerun.
func TestWaitForADroppedTickFails(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.failErratically(170)
		h.failWith(errors.New("no paper"))
		time.Sleep(54 * time.Minute)
		time.AfterFunc(2*time.Minute, func() { h.start(1) })
		h.jobs("--rerun --wait "+h.tick(0), 2, `has forgotten`)
	})
}

func TestWaitFailsUntilDroppedTicksAreDismissed(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.failErratically(180)
		h.until(180)
		h.duration = 20 * time.Millisecond
		h.start(1)
		time.Sleep(time.Minute)
		const dropped = `10 ticks from 1999-12-31T12:00:00-12:00 to 1999-12-31T21:00:00-12:00`
		h.jobs("--rerun --all --wait", 2, `170 of 170 reruns have succeeded, but dropped ticks were not rerun`, dropped, `--dismiss --all`)
		h.jobs("--rerun --all --wait", 2, `0 of 0 reruns`, dropped)

		job, _ := h.locks.Job(h.t.Context(), "job0")
		var table strings.Builder
		judged := watch.JudgeJob(job, time.Now())
		printJobs(&table, []watch.Job{judged})
		if !judged.NeedsAttention() || judged.JSON().Dropped.Ticks != 10 || !strings.Contains(h.printJob(), dropped) ||
			!strings.Contains(table.String(), "0, and 10 dropped") {
			t.Errorf("the dropped ticks are not shown:\n%s%s", &table, h.printJob())
		}

		h.locks.Schedule("job1", time.Hour).RunTick(h.t.Context(), h.epoch.Add(180*time.Hour), 0, func(context.Context) error {
			return errors.New("no paper")
		})
		h.stop()
		h.start(2)
		h.locks.PauseJob(h.t.Context(), "job0", "", "")
		h.jobs("--rerun --all --wait", 2, `1 of 1 reruns have succeeded, but dropped ticks`)
		h.locks.ResumeJob(h.t.Context(), "job0")

		h.jobs("--rerun --wait --succeeded "+h.tick(180), 0, `2 of 2 reruns`)
		h.jobs("--dismiss --all --attempt 1", 0, `changed 0 of 2`)
		h.jobs("--dismiss --all", 0, `dismissed what the history has dropped: `+dropped)
		h.jobs("--rerun --all --wait", 0, `2 have no outstanding tick`)
	})
}

func TestWaitBelievesOnlyARecordedSuccessOfATickThatSeemsSkipped(t *testing.T) {
	for record, code := range map[string]int{`""`: 2, "\"\"\t": 0} {
		withHourlyJobs(t, func(h *hourlyJobs) {
			h.miss(2)
			if err := h.backend.PutResult(h.t.Context(), "job0@2000-01-01T01:00:00Z", []byte(record), time.Hour); err != nil {
				t.Fatal(err)
			}
			h.jobs("--rerun --all --wait", code, `a node may have run them: 1`, fmt.Sprint(2-code/2, " of 2 reruns"))
			h.wantRuns("job0 1", 0)
		})
	}
}

func TestDismissalSaysWhenItIsTooLate(t *testing.T) {
	withHourlyJobs(t, func(h *hourlyJobs) {
		h.call(0, func(context.Context) error { return errors.New("no paper") })
		h.jobs("--rerun --all", 0)
		job, _ := h.locks.Job(h.t.Context(), "job0")
		change := &jobChange{job: new(watch.JudgeJob(job, time.Now()))}

		for want, r := range map[string]pawl.JobRun{
			"withdrew the request for the tick T, and dismissed it": {Attempt: 1, Outcome: pawl.OutcomeFailed, Dismissed: true},
			"dismissed the tick T": {Attempt: 2, Outcome: pawl.OutcomeFailed, Dismissed: true},
			"too late for the tick T: attempt 1 had begun (running)":   {Attempt: 1, Outcome: pawl.OutcomeRunning},
			"too late for the tick T: attempt 2 had begun (failed)":    {Attempt: 2, Outcome: pawl.OutcomeFailed},
			"too late for the tick T: attempt 1 had begun (succeeded)": {Attempt: 1, Outcome: pawl.OutcomeSucceeded},
		} {
			r.Tick = h.epoch
			got := (&actionFlags{dismiss: true}).describeTick(change, r)
			if strings.Replace(got, "1999-12-31T12:00:00-12:00", "T", 1) != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
