//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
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

	s.prints("jobs", 0, `^NAME +STATE +LAST SUCCESS +LAST RUN +TOOK +RUNNING +NEXT TICK +OUTSTANDING +RERUNS\n`+
		`backup +ok +\w+ ago +succeeded +\S+s +- +in \w+ +- +-\nreport +failing +never +failed `)
	s.prints("jobs --json rep", 0, `^\[\{"name":"report","state":"failing","failing":true,"overdue":false,"running":null,`+
		`"last":\{"tick":"[^"]+","started":"[^"]+","duration_seconds":[^,]+,"node":"shop\\u001b\[2J \(pid \d+\)","attempt":1,`+
		`"outcome":"failed","error":"no paper\\nstate: ok\\u202e"\},"last_success":null,"next":"[^"]+",`+
		`"last_failure":\{.*\},"recent":\[\{.*\}\],"pause":null,.*"external":true,"rerunnable_ticks":\[\],"outstanding":0,"dropped":null\}\]$`)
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
	s.prints("job --resume --dry-run report", 1, `is not paused`)
	s.prints("job --pause --reason upgrade --dry-run report", 0, `"report" would be paused`)
	s.prints("job --resume report", 1, `is not paused`)
	s.prints("job --pause --reason upgrade report", 0, `"report" is paused`)
	s.prints("job --resume --dry-run report", 0, `would continue`)
	s.prints("job report", 0, `^state: +paused\n  by: +.+@.+\n  since: .+\n  reason: +upgrade$`)
	s.prints("jobs", 0, `^report +paused `)
	s.prints("job --rerun report", 1, `paused`)
	s.prints("job --resume --reason other report", 1, `paused for another reason: upgrade`)
	s.prints("job --resume --reason upgrade report", 0)

	s.prints("job --rerun --attempt 2 report", 1, `attempt`)
	for range 2 {
		s.prints("job --rerun report", 0, `a rerun needs another call of its command`)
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
		s.prints("job --rerun export", 64, `may still execute`, `pawl job --backend \S+ --rerun --tick \S+ --attempt 1 export$`)
		s.prints("job --rerun --all export", 64, `may still execute`, `--rerun --tick \S+ --attempt 1 export$`)
		s.prints("jobs --rerun --all export", 64, `may still execute`, `add --attempt N for each of the attempts \[1\]`)
		s.prints("jobs --rerun --all --dry-run export", 0, `may still execute`, `would request a rerun`)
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
	for _, action := range []string{"--rerun", "--dismiss --all", "--resume", "--pause --reason x"} {
		s.prints("job report "+action, 1, `has no history`)
	}
	for _, flags := range []string{"--pause", "--reason x", "--attempt 1", "--rerun --attempt -1", "--rerun --resume",
		"--tick 2030-01-31T03:00:00Z", "--rerun --tick 2030-01-31", "--rerun --tick=", "--all", "--dry-run", "--wait", "--dismiss",
		"--dismiss --all --wait", "--dismiss --rerun --all", "--rerun --succeeded", "--rerun --all --succeeded", "--delete --dry-run",
		"--rerun --all --tick 2030-01-31T03:00:00Z", "--dismiss --succeeded --tick 2030-01-31T03:00:00Z", "--delete --dismiss --all"} {
		s.prints("job report "+flags, 64)
	}
	s.prints("job", 64)
	s.prints("job --json --delete report", 64)
	s.prints("jobs --backend redis://"+closedAddr(t), 69)
	if s.exists("state") {
		t.Error("a command that only reads has created the directory")
	}
}

// openRedis returns a client of server.
func openRedis(t *testing.T, server *redistest.Server) *pawl.Client {
	d, err := redislock.Open(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { locks.Close() })
	return locks
}

const year = 365 * 24 * time.Hour

func TestAnyTickIsRerun(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s, locks := onRedis(t, server), openRedis(t, server)
	latest := time.Now().UTC().Truncate(year)
	earlier := latest.Add(-year)
	locks.Schedule("report", year).RunTick(t.Context(), earlier, 0, func(context.Context) error { return errors.New("no paper") })
	at := func(tick time.Time) string { return tick.Format(time.RFC3339) }
	wantCall := func(want string) {
		t.Helper()
		p := s.start("run", "--schedule", "@every 8760h", "report", "--", "printenv", "PAWL_TICK")
		p.wantCode(0)
		if got := strings.TrimSpace(p.out.String()); got != want {
			t.Errorf("%sthe call has run the tick %q, want %q", testkit.ViolationIf(want == ""), got, want)
		}
	}

	s.prints("job --rerun --tick "+at(earlier)+" report", 0, `requested a rerun`)
	s.prints("job report", 2, `^These ticks can be run again.*\n.*\n\S+ +failed +1 +outstanding, rerun requested \w+ ago +no paper$`)
	wantCall(at(latest)) // The tick that is due comes first.
	s.prints("jobs --needs-attention", 0, `^report +ok .* 1 +1 requested$`)
	s.prints("job --rerun report", 1, `has succeeded.*--tick, and add --succeeded$`, `--rerun --all report$`)
	wantCall(at(earlier))
	wantCall("")
	s.prints("jobs --needs-attention", 0, `\A\z`)

	s.prints("job --rerun --tick "+at(latest)+" report", 1, `has succeeded.*with --succeeded$`)
	s.prints("job --rerun --tick 1980-01-01T00:00:00Z report", 1, `its history begins at .*#backfill-earlier-ticks$`)
	info, err := locks.Inspect(t.Context(), "report@"+at(earlier))
	if err != nil {
		t.Fatal(err)
	}
	s.prints("delete-result --tick --id "+info.Result.ID+" report@"+at(earlier), 64, `with --succeeded`)

	repeat := "job --rerun --succeeded --tick " + at(earlier) + " report"
	s.prints(repeat, 0, `requested a rerun`)
	s.prints("job --dismiss --all report", 0, `withdrew the request`)
	wantCall("")
	s.prints(repeat+" --dry-run", 0, `would request a rerun`)
	wantCall("")
	s.prints(repeat, 0, `requested a rerun`)
	wantCall(at(earlier))
	s.prints(repeat+" --wait", 0, `repeated already`, `1 of 1 reruns have succeeded`)
	wantCall("")
}

func TestWaitShowsItsProgressOnATerminal(t *testing.T) {
	t.Parallel()
	s := onURL(t, "file://"+t.TempDir())
	call := func(code int, command string) {
		s.expect(code, "", "run", "--schedule", "@every 8760h", "report", command)
	}
	call(1, "false")
	for _, c := range []struct {
		command        string
		code, waitCode int
	}{{"false", 1, 2}, {"true", 0, 0}} {
		terminal := s.on("pawl", "jobs", "--rerun", "--all", "--wait")
		terminal.await("waiting for 1 of 1 reruns")
		call(c.code, c.command)
		if code := terminal.state().ExitStatus(); code != c.waitCode {
			t.Errorf("exit code %d after %s, want %d", code, c.command, c.waitCode)
		}
	}
}

func TestDismissedTickNeedsItsTime(t *testing.T) {
	t.Parallel()
	s := onURL(t, "file://"+t.TempDir())
	tick := " --tick " + time.Now().UTC().Truncate(year).Format(time.RFC3339)
	s.expect(1, "", "run", "--schedule", "@every 8760h", "report", "false")
	s.prints("job --dismiss report"+tick, 0, `dismissed the tick`)
	s.prints("job --rerun report", 1, `was dismissed.*--tick$`)
	s.prints("job --rerun --all report", 0, `has no such ticks`)
	s.prints("job --rerun report"+tick, 0, `requested a rerun`)
}

func TestActionsOnManyJobs(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s, locks := onRedis(t, server), openRedis(t, server)
	tick := time.Now().Truncate(year)
	// callAll fails every tenth job if fail is set, and returns how many have run.
	callAll := func(fail bool) (ran int) {
		for i := range 100 {
			locks.Schedule(fmt.Sprint("invoice:", i), year).RunTick(t.Context(), tick, 0, func(context.Context) error {
				ran++
				if fail && i%10 == 0 {
					return errors.New("no paper")
				}
				return nil
			})
		}
		return ran
	}
	callAll(true)
	locks.Schedule("report", year).RunTick(t.Context(), tick, 0, func(context.Context) error { return errors.New("no paper") })

	s.prints("jobs --needs-attention invoice:", 0, `\ANAME.*\n(invoice:\d*0 +failing .*\n){10}\z`)
	s.prints("job --pause --reason dispute invoice:7", 0)
	s.prints("jobs --pause --reason upgrade invoice:", 0, `^invoice:99 +paused$`, `changed 99 of 100 jobs .*paused already`)
	s.prints("jobs --rerun invoice:", 0, `changed 0 of 100 jobs .*are paused`)
	s.prints("jobs --resume --reason upgrade invoice:", 0, `^invoice:99 +resumed from: upgrade$`, `changed 99 of 100`)
	s.prints("job invoice:7", 0, `^  reason: +dispute$`)
	s.prints("jobs --resume", 0, `^invoice:7 +resumed from: dispute$`, `changed 1 of 101`)
	for range 2 {
		s.prints("jobs --rerun invoice:", 0, `^invoice:90 +requested a rerun of the tick`, `changed 10 of 100`)
	}
	if first, second := callAll(false), callAll(false); first != 10 || second != 0 {
		t.Errorf("%s%d and then %d jobs were rerun, want 10 and 0", testkit.ViolationIf(first+second > 10), first, second)
	}
	s.prints("jobs --needs-attention", 0, `\ANAME.*\nreport +failing .*\n\z`)

	s.prints("jobs --resume other:", 1, `no jobs that begin with`)
	s.start("jobs", "--resume", "").wantCode(64)
	for _, flags := range []string{"--pause", "--reason x", "--resume --reason=", "--rerun --json", "--rerun --needs-attention"} {
		s.prints("jobs invoice: "+flags, 64)
	}
	server.Kill()
	s.prints("jobs --pause --reason upgrade", 69)
}
