//go:build linux

package main

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// prints runs pawl, and checks its exit code and that its output matches each pattern.
func (s *sandbox) prints(args string, code int, patterns ...string) {
	s.t.Helper()
	p := s.start(strings.Fields(args)...)
	p.wantCode(code)
	text := p.out.String() + p.err.String()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(text) {
			s.t.Errorf("pawl %s: no match for %s in:\n%s", args, pattern, text)
		}
	}
}

func TestJobs(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := onRedis(t, server)
	s.prints("jobs", 0, `^pawl: no jobs in redis://`)
	s.prints("jobs --json", 0, `^\[\]$`)
	s.prints("job backup", 1, `the job "backup" has no history in redis://`)

	d, err := redislock.Open(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d).With(pawl.Options{Holder: "shop\x1b[2J", Logger: slog.New(slog.DiscardHandler)})
	defer locks.Close()
	run := func(name string, fn func(context.Context) error) {
		turn, err := locks.Schedule(name, 1000*time.Hour).Try(t.Context(), time.Now().Truncate(1000*time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		turn.Run(t.Context(), fn)
	}
	run("report", func(context.Context) error { return errors.New("no paper\nstate: ok\u202e") })
	run("backup", func(context.Context) error {
		s.prints("job backup", 0, `^state: +running$`, `^running: +tick \S+, attempt 1$`, `^last success: +none$`)
		s.prints("job --delete backup", 1, `"backup" is running: stop its nodes first`)
		return nil
	})

	s.prints("jobs", 0, `^NAME +STATE +LAST SUCCESS +LAST RUN +TOOK +RUNNING +NEXT TICK\n`+
		`backup +ok +\w+ ago +succeeded +\S+s +- +in \w+\nreport +failing +never +failed `)
	s.prints("jobs --json rep", 0, `^\[\{"name":"report","state":"failing","failing":true,"overdue":false,"running":null,`+
		`"last":\{"tick":"[^"]+","started":"[^"]+","duration_seconds":[^,]+,"node":"shop\\u001b\[2J \(pid \d+\)","attempt":1,`+
		`"outcome":"failed","error":"no paper\\nstate: ok\\u202e"\},"last_success":null,"next":"[^"]+",`+
		`"last_failure":\{.*\},"recent":\[\{.*\}\],"pause":null,.*"external":true\}\]$`)
	s.prints("job report", 2, `^state: +failing$`, `^  node: +shop\\x1b\[2J \(pid \d+\)$`,
		`^  error: +no paper\\nstate: ok\\u202e$`)
	s.prints("job --json backup", 0, `^\{"name":"backup","state":"ok",`)
	s.prints("__complete job r", 0, `^report$`)

	_, at := s.serve()
	testkit.Eventually(t, "the page has the same jobs", func() bool {
		_, body := request(t, at+"jobs.json", "", "", nil)
		return strings.Contains(body, `"name":"report","state":"failing"`) &&
			strings.Contains(body, `"name":"backup","state":"ok"`)
	})

	s.prints("job --delete report", 0, `\A\z`)
	s.prints("job --delete report", 1, `has no history`)

	// A damaged history hides no other, and can be deleted.
	if err := d.PutResult(t.Context(), "@job:report", []byte("?"), time.Hour); err != nil {
		t.Fatal(err)
	}
	s.prints("jobs", 64, `^backup +ok `, `"report": its history is damaged.*pawl job --delete`)
	s.prints("job --delete report", 0)
}

func TestJobActions(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := onRedis(t, server)
	d, err := redislock.Open(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	defer locks.Close()
	call := func(c *pawl.Client, name string, fn func(context.Context) error) {
		c.Schedule(name, 1000*time.Hour).RunTick(t.Context(), time.Now().Truncate(1000*time.Hour), 0, fn)
	}
	call(locks, "report", func(context.Context) error { return errors.New("no paper") })

	s.prints("job --resume report", 1, `is not paused`)
	s.prints("job --pause --reason upgrade report", 0, `"report" is paused`)
	s.prints("job report", 0, `^state: +paused\n  by: +.+@.+\n  since: .+\n  reason: +upgrade$`)
	s.prints("jobs", 0, `^report +paused `)
	s.prints("job --rerun report", 1, `paused`)
	s.prints("job --resume report", 0)

	s.prints("job --rerun --attempt 2 report", 1, `attempt`)
	for range 2 {
		s.prints("job --rerun report", 0, `a rerun needs a call of its command before the next tick`)
	}
	s.prints("job report", 2, `^rerun: +requested`)
	call(locks, "report", func(context.Context) error { return nil })
	s.prints("job report", 0, `^last failure: +tick \S+, attempt 1$`, `^\S+ +succeeded +2 .*\n\S+ +failed +1 .* no paper$`)
	s.prints("job --rerun report", 1, `succeeded`)

	call(locks.With(pawl.Options{TTL: 2 * time.Second, MaxHold: 2 * time.Second}), "export", func(context.Context) error {
		testkit.Eventually(t, "the hung run has failed", func() bool {
			j, err := locks.Job(t.Context(), "export")
			return err == nil && j.Rerunnable != nil && j.Rerunnable.Abandoned
		})
		s.prints("job --rerun export", 64, `may still execute`, `pawl job --backend \S+ --rerun --attempt 1 export$`)
		s.prints("job --rerun --attempt 1 export", 0, `may still execute`, `requested a rerun`)
		return nil
	})
}

func TestJobsOfAnUnusedBackend(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.prints("jobs", 0, `no jobs in .*, which pawl has not used yet`)
	s.prints("job report", 1, `has no history`)
	s.prints("job --delete report", 1, `has no history`)
	for _, action := range []string{"--rerun", "--resume", "--pause --reason x"} {
		s.prints("job report "+action, 1, `has no history`)
	}
	for _, flags := range []string{"--pause", "--reason x", "--attempt 1", "--rerun --attempt -1", "--rerun --resume"} {
		s.prints("job report "+flags, 64)
	}
	s.prints("job", 64)
	s.prints("job --json --delete report", 64)
	s.prints("jobs --backend redis://"+closedAddr(t), 69)
	if s.exists("state") {
		t.Error("a command that only reads has created the directory")
	}
}
