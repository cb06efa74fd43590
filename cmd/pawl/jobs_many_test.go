//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// manyJobs are yearly jobs whose latest tick has succeeded, and whose previous one has failed.
type manyJobs struct {
	locks  *pawl.Client
	n      int
	latest time.Time
}

func newManyJobs(t testing.TB, url string, n int) manyJobs {
	d, err := backend.Open(t.Context(), url, "")
	if err != nil {
		t.Fatal(err)
	}
	m := manyJobs{pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)}), n, time.Now().UTC().Truncate(year)}
	t.Cleanup(func() { m.locks.Close() })
	if failed, succeeded := m.call(m.latest.Add(-year), errors.New("no paper")), m.call(m.latest, nil); failed != n || succeeded != n {
		t.Fatalf("%d and %d of %d jobs have run", failed, succeeded, n)
	}
	return m
}

func jobName(i int) string { return fmt.Sprintf("invoice:%05d", i) }

// call calls RunTick for each job, and returns how many have run.
func (m manyJobs) call(tick time.Time, result error) int {
	var ran atomic.Int64
	var callers sync.WaitGroup
	for first := range 8 {
		callers.Go(func() {
			for i := first; i < m.n; i += 8 {
				m.locks.Schedule(jobName(i), year).RunTick(context.Background(), tick, 0, func(context.Context) error {
					ran.Add(1)
					return result
				})
			}
		})
	}
	callers.Wait()
	return int(ran.Load())
}

func (m manyJobs) repeatLatest() string {
	return "--rerun --succeeded --tick " + m.latest.Format(time.RFC3339)
}

func TestKilledActionOnManyJobsIsRepeated(t *testing.T) {
	onRedisAndPostgres(t, func(t *testing.T, url string, _ restartable) {
		s, m := onURL(t, url), newManyJobs(t, url, 500)

		// twice kills an action when it has changed an early job, and then repeats it.
		twice := func(action string, isChanged func(pawl.Job) bool) {
			t.Helper()
			p := s.start(strings.Fields("jobs invoice: " + action)...)
			for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
				if j, err := m.locks.Job(t.Context(), jobName(50)); err == nil && isChanged(j) {
					break
				}
			}
			p.Process.Kill()
			t.Log(action, "has ended with", p.code())
			s.prints("jobs invoice: "+action, 0)
		}
		wantRuns := func(want int) {
			t.Helper()
			if first, second := m.call(m.latest, nil), m.call(m.latest, nil); first != want || second != 0 {
				t.Errorf("VIOLATION: %d and then %d jobs have run, want %d and 0", first, second, want)
			}
		}
		isRequested := func(j pawl.Job) bool { return len(j.RerunnableTicks()) > 0 && j.RerunnableTicks()[0].RerunRequested }

		twice("--rerun --all", isRequested)
		twice("--dismiss --all", func(j pawl.Job) bool { return len(j.OutstandingTicks()) == 0 })
		s.prints("jobs --needs-attention", 0, `\A\z`)
		wantRuns(0)

		twice(m.repeatLatest(), isRequested)
		wantRuns(m.n)
		s.prints("jobs invoice: "+m.repeatLatest(), 0, `changed 0 of 500`)
		wantRuns(0)
	})
}

// BenchmarkJobsActions reports the time of each action for one job, which must not grow with their number.
func BenchmarkJobsActions(b *testing.B) {
	for _, kind := range []string{"redis", "postgres"} {
		for _, n := range []int{1000, 10_000} {
			b.Run(fmt.Sprint(kind, "/", n), func(b *testing.B) {
				url := ""
				if kind == "redis" {
					url = redistest.Start(b).URL
				} else {
					url = sqltest.StartPostgres(b).URL
				}
				m := newManyJobs(b, url, n)
				actions := [][2]string{{"list", "--needs-attention"}, {"preview", "--rerun --all --dry-run"}, {"rerun", "--rerun --all"},
					{"repeat", m.repeatLatest()}, {"pause", "--pause --reason x"}, {"resume", "--resume"}, {"dismiss", "--dismiss --all"}}
				for _, action := range actions {
					c := exec.Command("pawl", strings.Fields("jobs invoice: "+action[1])...)
					c.Env = append(os.Environ(), "PAWL_BACKEND="+url)
					began := time.Now()
					if out, err := c.CombinedOutput(); err != nil || strings.Count(string(out), "\ninvoice:") < n {
						b.Fatalf("%s: %v: %.1000s", action[1], err, out)
					}
					b.ReportMetric(float64(time.Since(began).Microseconds())/float64(n), action[0]+"-µs/job")
				}
			})
		}
	}
}

func TestActionOnManyJobsNeedsOneConnection(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t)
	newManyJobs(t, server.URL, 20)
	execAll(t, server, "CREATE ROLE operator LOGIN PASSWORD 'open-sesame' CONNECTION LIMIT 1",
		"GRANT ALL ON ALL TABLES IN SCHEMA public TO operator")
	u, err := url.Parse(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword("operator", "open-sesame")

	s := onURL(t, u.String())
	for _, action := range []string{"--rerun --all", "--pause --reason upgrade", "--resume"} {
		// The server counts a closed connection until its process has ended.
		testkit.Eventually(t, action+" succeeds", func() bool { return s.start(strings.Fields("jobs "+action)...).code() == 0 })
	}
}
