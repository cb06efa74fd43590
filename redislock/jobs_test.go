package redislock_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests read a job whose node has another layout. Its history has the same key in both, but its mutex has not.

const inRedisson = "?layout=redisson"

func jobClient(t *testing.T, url string) *pawl.Client {
	locks := pawl.New(locktest.Open(t, url, nil)).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { locks.Close() })
	return locks
}

// duringRun calls fn in a run of the named job.
func duringRun(t *testing.T, locks *pawl.Client, name string, fn func()) {
	t.Helper()
	turn, err := locks.Schedule(name, 1000*time.Hour).Try(t.Context(), time.Now().Truncate(1000*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	turn.Run(t.Context(), func(context.Context) error {
		fn()
		return nil
	})
}

// wantRun checks the run that Job and Jobs show.
func wantRun(t *testing.T, locks *pawl.Client, name, want string) {
	t.Helper()
	check := func(job pawl.Job, err error) {
		t.Helper()
		isRunning := job.Running != nil && job.Last == nil
		hasDied := job.Running == nil && job.Last != nil && job.Last.Outcome == pawl.OutcomeDied
		if err != nil || !map[string]bool{"running": isRunning, "died": hasDied}[want] {
			t.Errorf("%s: running %+v, last %+v, want it %s: %v", name, job.Running, job.Last, want, err)
		}
	}
	check(locks.Job(t.Context(), name))
	for job, err := range locks.Jobs(t.Context(), name) {
		check(job, err)
	}
}

func TestRunIsShownTrulyInEitherLayout(t *testing.T) {
	t.Parallel()
	for _, ofNode := range []string{"", inRedisson} {
		s, raw := start(t)
		readers := []*pawl.Client{jobClient(t, s.URL), jobClient(t, s.URL+inRedisson)}
		for _, name := range []string{"backup", "{eu}:report"} {
			duringRun(t, jobClient(t, s.URL+ofNode), name, func() {
				for _, locks := range readers {
					wantRun(t, locks, name, "running")
				}
				do(t, raw, "DEL", name, "pawl:{"+name+"}") // as if the hold had expired
				for _, locks := range readers {
					wantRun(t, locks, name, "died")
				}
			})
		}
	}
}

// A user of pawl's own layout needs no access to Redisson's keys, unless the run has its mutex there.
func TestRunIsShownToAUserWithFewKeys(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{"~pawl:*", "~pawl:[^j]*"} {
		s, raw := start(t)
		acl := append([]string{"ACL", "SETUSER", "pawl", "reset", "on", ">sesame"}, redistest.DocumentedACL(t, "doc.go")...)
		do(t, raw, append(acl, "resetkeys", keys)...)
		reader := jobClient(t, "redis://pawl:sesame@"+s.Addr)

		duringRun(t, jobClient(t, s.URL), "backup", func() {
			do(t, raw, "DEL", "pawl:{backup}")
			do(t, raw, "HSET", "pawl:java:{backup}:who", "who", "an earlier hold")
			wantRun(t, reader, "backup", "died")
		})
		if keys != "~pawl:*" {
			continue
		}
		duringRun(t, jobClient(t, s.URL+inRedisson), "report", func() {
			_, err := reader.Job(t.Context(), "report")
			if !errors.Is(err, pawl.ErrDenied) || !strings.Contains(err.Error(), "layout=redisson") {
				t.Errorf("got %v, want ErrDenied and the layout", err)
			}
		})
	}
}

func TestRunInTheReadersLayoutIsNotSoughtInTheOther(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	do(t, raw, "SET", "pawl:java:{backup}:who", "a read of this hash fails")
	locks := jobClient(t, s.URL)
	duringRun(t, locks, "backup", func() {
		wantRun(t, locks, "backup", "running")
		if _, err := locks.Inspect(t.Context(), "backup"); err != nil {
			t.Error(err)
		}
	})
}
