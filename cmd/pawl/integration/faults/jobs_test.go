//go:build linux

package faults

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// The server applies the write for job-16, but the command gets an error. It changes 16 jobs at a time, so it has changed
// job-00 by then and never tries job-32. The other jobs depend on timing, so the output is compared with the backend.
func TestActionOnManyJobsFailsMidway(t *testing.T) {
	redis := redistest.Start(t)
	d, err := backend.Open(t.Context(), redis.URL, "")
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	defer locks.Close()
	s := &server{url: redis.URL, addr: redis.Addr, startProxy: redisProtocol.startProxy, locks: locks}

	const jobs, year = 33, 365 * 24 * time.Hour
	tick := time.Now().Truncate(year)
	failAll := func() (ran int) {
		for i := range jobs {
			locks.Schedule(fmt.Sprintf("job-%02d", i), year).RunTick(t.Context(), tick, 0, func(context.Context) error {
				ran++
				return errors.New("no paper")
			})
		}
		return ran
	}
	failAll()

	for _, action := range []struct {
		line, entry, result string
		isApplied           func(pawl.Job) bool
	}{
		{"jobs --pause --reason upgrade", "pause:job-16", "paused", func(j pawl.Job) bool { return j.Pause != nil }},
		{"jobs --resume", "pause:job-16", "resumed", func(j pawl.Job) bool { return j.Pause == nil }},
		{"jobs --rerun", "rerun:job-16", "requested", func(j pawl.Job) bool { return j.RerunRequested }},
	} {
		trial := s.newTrial(t, func(request string) fault {
			if strings.Contains(request, action.entry) && strings.Contains(request, `{"`) { // Only a write has JSON.
				return errorAfter
			}
			return noFault
		})
		call := trial.start(action.line)
		first := resultsOf(call.wantCode(69))
		if first["job-00"] != action.result || first["job-16"] != "unknown" || first["job-32"] != "" {
			t.Errorf("%s printed:\n%s", action.line, call.stdout())
		}
		call.wantMessage(fmt.Sprintf("changed %d of %d jobs", strings.Count(call.stdout(), " "+action.result), jobs))
		call.wantMessage("1 more may have changed")
		for job, err := range locks.Jobs(t.Context(), "") {
			trial.must(err)
			if applied := action.isApplied(job); applied != (first[job.Name] != "") {
				t.Errorf("%s: the result of %s is %q, but applied is %v", action.line, job.Name, first[job.Name], applied)
			}
		}

		second := resultsOf(trial.startDirect(action.line).wantCode(0))
		for job, err := range locks.Jobs(t.Context(), "") {
			trial.must(err)
			// A request for a rerun is written again, and the runs are counted below.
			twice := first[job.Name] != "" && second[job.Name] != "" && !job.RerunRequested
			if !action.isApplied(job) || twice {
				t.Errorf("%s: the results of %s are %q and %q: %+v", action.line, job.Name, first[job.Name], second[job.Name], job)
			}
		}
	}

	if first, second := failAll(), failAll(); first != jobs || second != 0 {
		t.Errorf("%s%d and then %d jobs were rerun, want %d and 0", testkit.ViolationIf(first+second > jobs), first, second, jobs)
	}
}

// resultsOf returns the first word of each job's result in the output of an action.
func resultsOf(output string) map[string]string {
	results := map[string]string{}
	for line := range strings.Lines(output) {
		words := strings.Fields(line)
		results[words[0]] = strings.TrimSuffix(words[1], ":")
	}
	return results
}
