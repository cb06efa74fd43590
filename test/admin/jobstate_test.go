package page

// This file checks in a browser that the pages say what is true of a job, and show it at every width.

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

const reportPage = "job?store=main&name=report"

// texts returns the texts of the visible elements of a selector.
func (b tab) texts(selector string) []string {
	b.t.Helper()
	return eval[[]string](b.t, b.ctx, fmt.Sprintf(
		`[...document.querySelectorAll(%q)].filter(x => x.checkVisibility()).map(x => x.innerText.trim())`, selector))
}

// inBackground calls f, and waits for it when the test has ended.
func inBackground(t *testing.T, f func()) {
	var running sync.WaitGroup
	running.Go(f)
	t.Cleanup(running.Wait)
}

func onRedis(t *testing.T) (_ backend, url string) {
	url = redistest.Start(t).URL
	return backend{open: func() (driver.Driver, error) { return redislock.Open(t.Context(), url, nil) }}, url
}

func TestWarningOfAHungRunOutlastsTenLaterRuns(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		const period, warning = 1000 * time.Hour, "the earlier run may still execute"
		main := newStage(t)
		locks := connect(t, main.Share(), nil)
		first := time.Now().Truncate(period).Add(-11 * period)
		hangs, endHang := context.WithCancel(t.Context())
		defer endHang()
		hanging := connect(t, main.Share(), nil).With(pawl.Options{TTL: 3 * time.Second, MaxHold: time.Second})
		inBackground(t, func() {
			hanging.Schedule("report", period).RunTick(context.Background(), first, 0, func(context.Context) error {
				<-hangs.Done()
				return errors.New("no paper")
			})
		})
		page := show(t, main) + reportPage
		b.visit(page)
		b.shows("#answer", "the function has not stopped")

		for i := range 11 {
			tick := first.Add(time.Duration(i+1) * period)
			err := locks.Schedule("report", period).RunTick(t.Context(), tick, 0, func(context.Context) error {
				if i == 10 {
					return errors.New("no ink")
				}
				return nil
			})
			if (err != nil) != (i == 10) {
				t.Fatal(err)
			}
		}
		b.shows("#answer", "no ink")
		b.follow("#ticks tbody tr:last-child", "", "Rerun…")
		b.shows("dialog", warning)
		b.keep("hung")
		b.visit(page)
		b.follow("#answer", "", "Rerun all 2…")
		b.shows("dialog", warning)
	})
}

func TestTickOfAKilledCallNeedsAnotherCall(t *testing.T) {
	command := buildCommand(t)
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		redis, url := onRedis(t)
		hourly := fmt.Sprint(time.Now().Minute(), " * * * *") // The next tick is an hour away.
		call := start(t, exec.Command(command, "run", "--backend", url, "--ttl", "5s", "--schedule", hourly,
			"report", "--", "sleep", "300"))
		b.visit(newUser(t, redis.connect(t)).url + reportPage)
		b.shows("h1", "report is running")
		call.Kill()

		const needsCall = "needs another call of its command before the next tick"
		b.shows("#answer", "died", needsCall)
		b.shows("#ticks", needsCall)
		b.lacks("waits for a takeover")
		b.keep("killed-call")
		if out, err := exec.Command(command, "job", "--backend", url, "report").Output(); strings.Count(string(out), needsCall) != 2 {
			t.Errorf("pawl job prints (%v):\n%s", err, out)
		}

		b.follow("#ticks", "", "Dismiss…")
		b.shows("dialog", "would still take it over")
		b.press("done by hand\tdismiss\r")
		b.shows("#outcome", "You dismissed the tick")
		b.shows("#ticks", "dismissed")
		b.lacks(needsCall)
	})
}

func TestRerunBehindLongRunsWaitsUntilNoTickIsDue(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		node := connect(t, main.Share(), nil)
		var runs atomic.Int64
		inBackground(t, func() {
			node.Schedule("report", time.Second).Run(t.Context(), func(ctx context.Context) error {
				if runs.Add(1) > 1 {
					<-ctx.Done()
				}
				time.Sleep(1200 * time.Millisecond)
				return errors.New("no paper")
			})
		})
		testkit.Eventually(t, "the second run begins", func() bool { return runs.Load() == 2 })
		b.visit(show(t, main) + reportPage)
		b.follow("#ticks tbody tr", "no paper", "Rerun…")
		b.shows("dialog", "it waits until no tick is due")
		b.keep("behind")
		b.press("refilled\trerun\r")
		b.shows("#answer", "requested", "it waits until no tick is due")
	})
}

func TestTicksOfAnotherDayAreToldApart(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		year, month, day := time.Now().Date()
		last := time.Date(year, month, day-1, 23, 38, 30, 0, time.Local)
		var runs []any
		var want []string
		for i := range 10 {
			tick := last.Add(time.Duration(-2*i) * time.Second)
			run := storedRun("failed", time.Since(tick), time.Second, "no paper")
			run["tick"] = tick.UTC()
			runs, want = append(runs, run), append(want, tick.Format("15:04:05"))
		}
		main := newStage(t)
		main.history("report", time.Second, map[string]any{"last": runs[0], "earlier": runs[1:]})
		b.visit(show(t, main) + reportPage)
		b.shows("#ticks", "outstanding")
		isThat := func(name, clock string) bool {
			return strings.HasPrefix(name, last.Format("2 Jan ")) && strings.Contains(name, clock)
		}
		if names := b.texts("#ticks td.tick"); !slices.EqualFunc(names, want, isThat) {
			t.Errorf("the ticks are called %q", names)
		}
		b.showsInFull("td:is(.tick, .started)", 30)
		b.keep("yesterday")

		b.follow("#ticks tbody tr:last-child", "", "Rerun…")
		if tick := b.texts("dialog dd")[0]; !isThat(tick, want[9]) {
			t.Errorf("the dialog calls the tick %q", tick)
		}
	})
}

func TestTickIsShownInOneZone(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		failTicks(t, connect(t, main.Share(), nil), "report", 2, "no paper")
		tick := time.Now().Truncate(1000 * time.Hour)
		if tick.Format(time.TimeOnly) == tick.UTC().Format(time.TimeOnly) {
			t.Fatal("the test runs in UTC")
		}
		inUTC := regexp.MustCompile(`\dZ|` + tick.UTC().Format("2 Jan (2006 )?15:04"))
		isLocal := func() {
			t.Helper()
			all := eval[string](t, b.ctx, `document.body.innerText + [...document.querySelectorAll('[title]')].map(x => x.title)`)
			all = strings.Replace(all, b.texts("#fresh")[0], "", 1)
			if inUTC.MatchString(all) || !strings.Contains(all, tick.Format(time.TimeOnly)) {
				t.Errorf("want the tick only as %v in:\n%s", tick, all)
			}
		}

		b.visit(show(t, main) + reportPage)
		b.shows("#runs", "--dismiss --tick "+tick.Format(time.RFC3339))
		isLocal()
		for _, action := range []string{"Rerun", "Dismiss"} {
			b.follow("#ticks tbody tr", "", action)
			isLocal()
			b.press("why\t" + action + "\r")
			b.shows("#outcome", "You ")
			isLocal()
		}
	})
}

func TestRerunOfAnOverdueJobNeedsANode(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.history("report", -time.Hour, map[string]any{"last": storedRun("failed", 2*time.Hour, time.Second, "no paper")})
		b.visit(show(t, main) + reportPage)
		b.shows("h1", "report is overdue")
		b.follow("#ticks", "", "Rerun…")
		b.shows("dialog", "no node is running the job")
		b.lacks("within seconds")
		b.keep("overdue")
	})
}

func TestPageCountsTheJobsThatTheCommandLists(t *testing.T) {
	command := buildCommand(t)
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		redis, url := onRedis(t)
		locks := redis.connect(t)
		const period = 1000 * time.Hour
		latest := time.Now().Truncate(period)
		for i := range 9 { // Three are failing, five more have an outstanding tick, and one is healthy.
			for _, tick := range []time.Time{latest.Add(-period), latest} {
				locks.Schedule(fmt.Sprint("invoice:", i), period).RunTick(t.Context(), tick, 0, func(context.Context) error {
					if i < 3 || i < 8 && tick.Before(latest) {
						return errors.New("no paper")
					}
					return nil
				})
			}
		}
		page := admin.New(nil, admin.Store{Name: "main", Client: locks})
		t.Cleanup(page.Close)
		b.visit(serve(t, page))
		top := startTop(t, command, url)
		allAgree := func(n int) {
			t.Helper()
			out, err := exec.Command(command, "jobs", "--backend", url, "--needs-attention").Output()
			if got := strings.Count(string(out), "invoice:"); got != n {
				t.Errorf("pawl jobs lists %d jobs, want %d (%v): %s", got, n, err, out)
			}
			count := fmt.Sprint(n, " jobs need attention")
			b.shows("h1", count)
			b.is("the title has the count", fmt.Sprintf(`document.title.startsWith(%q)`, count))
			b.keep(fmt.Sprint("attention-", n))
			testkit.Eventually(t, "pawl top names them", func() bool { return strings.Count(top.now(), "invoice:") == n })
		}
		allAgree(8)

		for i := range 3 {
			if err := locks.DeleteJob(t.Context(), fmt.Sprint("invoice:", i)); err != nil {
				t.Fatal(err)
			}
		}
		allAgree(5)
		b.is("nothing is red", `!document.querySelector('.hurts, h1 em')`)
	})
}

func TestNarrowWindowKeepsDetailsAndHasRoomForAFinger(t *testing.T) {
	atWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		success := storedRun("succeeded", 27*time.Hour, 12*time.Minute, "")
		main.history("report", time.Hour, map[string]any{"success": success, "earlier": []any{success},
			"last": storedRun("failed", time.Minute, time.Second, "no paper")})
		main.history("cleanup", time.Minute, map[string]any{"success": success, "last": success})
		b.visit(show(t, main))
		b.shows("#jobs", "report", "cleanup")
		if b.width > phone {
			b.showsInFull("td:is(.success, .next)", 4)
		}
		b.keep("narrow-jobs")

		b.follow("#jobs", "", "report")
		b.showsInFull("td.node", 2)
		links := eval[[]struct{ Left, Right, Height float64 }](t, b.ctx,
			`[...document.querySelectorAll('.action a')].map(a => a.getBoundingClientRect().toJSON())`)
		if len(links) != 2 || min(links[0].Height, links[1].Height) < 44 || links[1].Left-links[0].Right < 12 {
			t.Errorf("the actions are at %+v", links)
		}
		b.keep("narrow-job")
	}, phone, tablet, 1000)
}

func TestSearchStillShowsAllJobs(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		for i := range 7 {
			main.failedJob(fmt.Sprint("invoice:", i))
		}
		b.visit(show(t, main))
		b.shows("#jobs", "5 of 7")
		b.follow("#jobs", "", "Show all")
		b.search("invoice")
		if jobs := b.texts("td.job"); len(jobs) != 7 {
			t.Errorf("the search shows %q", jobs)
		}
	})
}

func TestOutstandingTickThatIsBeingRerunHasNoLink(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		node := connect(t, main.Share(), nil)
		var runs atomic.Int64
		inBackground(t, func() {
			node.Schedule("report", 1000*time.Hour).Run(t.Context(), func(ctx context.Context) error {
				if runs.Add(1) > 1 {
					<-ctx.Done()
				}
				return errors.New("no paper")
			})
		})
		const targets = `[...document.querySelectorAll('a[href^="#"]')].map(a => !!document.querySelector(a.hash)).join()`
		b.visit(show(t, main) + reportPage)
		b.is("the count leads to the ticks", targets+` === 'true'`)
		b.follow("#ticks", "", "Rerun…")
		b.press("refilled\trerun\r")
		b.shows("#answer", "a rerun for", "1 tick")
		if got := eval[string](t, b.ctx, targets); got != "" {
			t.Errorf("the page has links to a part of it, which exists: %s", got)
		}
	})
}
