//go:build linux

package main

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// pawl's own layout and Redisson's have the same keys for the history of a job, but not for its mutex.
func TestJobsOfTheOtherLayout(t *testing.T) {
	t.Parallel()
	const redisson = "?layout=redisson"
	for name, c := range map[string]struct{ service, operator string }{
		"the URL lacks the layout": {redisson, ""},
		"only the URL has it":      {"", redisson},
		"both have it":             {redisson, redisson},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			s := onURL(t, server.URL+c.operator)
			d, err := redislock.Open(t.Context(), server.URL+c.service, nil)
			if err != nil {
				t.Fatal(err)
			}
			locks := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
			defer locks.Close()

			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var runs atomic.Int32
			fail := make(chan struct{})
			go locks.Schedule("backup", 1000*time.Hour).Run(ctx, func(ctx context.Context) error {
				if runs.Add(1) > 1 {
					time.Sleep(3 * time.Second) // so that --wait reads the rerun while it is running
					return nil
				}
				select {
				case <-fail:
					return errors.New("no space")
				case <-ctx.Done():
					return ctx.Err()
				}
			})
			testkit.Eventually(t, "the run starts", func() bool { return runs.Load() == 1 })

			s.prints("jobs", 0, `^backup +running `)
			s.prints("job backup", 0, `^state: +running$`, `^running: +tick \S+, attempt 1$`)
			s.prints("job --delete backup", 1, `"backup" is running`)
			s.prints("job --pause --reason test backup", 0)
			s.prints("job backup", 0, `^running: +tick \S+, attempt 1$`)
			s.prints("job --resume backup", 0)
			tick := time.Now().Truncate(1000 * time.Hour).UTC().Format(time.RFC3339)
			s.prints("job --rerun --tick "+tick+" backup", 1, `running`)
			s.prints("job --dismiss --tick "+tick+" backup", 1, `running`)

			_, at := s.serve()
			testkit.Eventually(t, "the web UI and the metrics show the run", func() bool {
				_, jobs := request(t, at+"jobs.json", "", "", nil)
				_, metrics := request(t, at+"metrics", "", "", nil)
				return strings.Contains(jobs, `"name":"backup","state":"running"`) &&
					regexp.MustCompile(`(?m)^pawl_job_running\{.*"backup".*\} 1$`).MatchString(metrics)
			})

			close(fail)
			testkit.Eventually(t, "the run has failed", func() bool {
				job, err := locks.Job(t.Context(), "backup")
				return err == nil && job.Running == nil
			})
			s.prints("job --rerun --wait backup", 0, `1 of 1 reruns have succeeded`)
		})
	}
}
