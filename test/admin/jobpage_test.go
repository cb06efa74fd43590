package page

// This file uses the page of one job in a browser.

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pawl-lock/pawl"
)

// failTicks lets the last n ticks of a job fail, which another scheduler starts. It returns a function that calls one again.
func failTicks(t *testing.T, locks *pawl.Client, name string, n int, failure string) (again func()) {
	const period = 1000 * time.Hour
	latest := time.Now().Truncate(period)
	call := func(tick time.Time) {
		locks.Schedule(name, period).RunTick(t.Context(), tick, 0, func(context.Context) error { return errors.New(failure) })
	}
	for i := range n {
		call(latest.Add(time.Duration(i+1-n) * period))
	}
	return func() { call(latest) }
}

func TestOlderTickIsRerunAndDismissed(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		failTicks(t, connect(t, main.Share(), nil), "invoices", 2, "no paper\nno ink")
		url := open(t, operator("ann"), map[string]*stage{"redis-main": main})
		b.visit(url + "job?store=redis-main&name=invoices")
		b.shows("#answer", "2 ticks, the oldest", "no paper\nno ink")
		const olderRow = "#ticks tbody tr:last-child"
		older := eval[string](t, b.ctx, `document.querySelector('`+olderRow+` .tick').innerText`)

		b.follow(olderRow, "", "Rerun…")
		b.press("refilled\trerun\r")
		b.shows("#outcome", "You requested a rerun", "tick "+older)
		b.shows("#answer", "of the tick "+older+", requested", "needs another call")
		b.shows(olderRow, "rerun requested")
		b.keep("requested")

		b.follow(olderRow, "", "Dismiss…")
		b.shows("dialog", older, "withdrawn")
		b.keep("dismiss")
		b.press("billed by hand\tdismiss\r")
		b.shows("#outcome", "You dismissed the tick", "tick "+older)
		b.shows(olderRow, "dismissed", "Rerun…")
		b.lacks("requested")
	})
}

func TestRunsAndNamesAreToldApartAtEveryWidth(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	locks := connect(t, main.Share(), nil)
	const prefix = "warehouse/berlin/nightly-stock-level-synchronization:tenant-"
	failTicks(t, locks, prefix+"1", 1, "no paper")
	again := failTicks(t, locks, prefix+"2", 1, "no paper")
	if _, err := locks.RerunTicks(t.Context(), prefix+"2", pawl.TickSelection{All: true}); err != nil {
		t.Fatal(err)
	}
	again()
	url := open(t, operator("ann"), map[string]*stage{"redis-main": main})
	until(t, url, "2 jobs need attention")
	ctx := browser(t)
	for _, l := range looks {
		do(t, ctx, chromedp.EmulateViewport(l.width, l.height), chromedp.Navigate(url))
		if !eval[bool](t, ctx, `[...document.querySelectorAll('.job a')].filter(a => {
			const text = document.createTreeWalker(a, NodeFilter.SHOW_TEXT).lastChild(), end = document.createRange()
			end.setStart(text, text.length - 1)
			end.setEnd(text, text.length)
			const last = end.getBoundingClientRect()
			return last.width > 0 && last.right <= a.closest('td').getBoundingClientRect().right
		}).length === 2`) {
			t.Errorf("%s: the ends of the names are cut off", l.name)
		}
		shot(t, ctx, "long-jobs-"+l.name)

		do(t, ctx, chromedp.Navigate(url+"job?store=redis-main&name="+prefix+"2"))
		shown := eval[[]string](t, ctx, `[...document.querySelectorAll('td:is(.attempt, .started)')].
			filter(x => x.checkVisibility() && x.scrollWidth <= x.clientWidth).map(x => x.innerText)`)
		if len(shown) != 4 || shown[0] != "2" || shown[2] != "1" {
			t.Errorf("%s: the attempts and their starts are %q", l.name, shown)
		}
	}
	see(t, ctx, "failed-rerun", url+"job?store=redis-main&name="+prefix+"2", "outstanding", "Dismiss…")
}

func TestJobPageOffersNothingWithoutItsServer(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	failTicks(t, connect(t, main.Share(), nil), "invoices", 2, "no paper")
	var down atomic.Bool
	page := newPage(t, operator("ann"), map[string]*stage{"redis-main": main})
	b := tab{t, browser(t), 1280}
	b.visit(serve(t, withStream(page, func(update string) (string, error) {
		if down.Load() {
			panic(http.ErrAbortHandler) // which closes the connection
		}
		return update, nil
	})) + "job?store=redis-main&name=invoices")
	b.shows("#runs", "Rerun…")

	down.Store(true)
	b.shows("#fresh", "No connection since")
	b.lacks("…")
}

func TestOutcomeOfAPauseEndsWithThatPause(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	main.failedJob("report")
	locks := connect(t, main.Share(), nil)
	b := tab{t, browser(t), 1280}
	b.visit(open(t, operator("ann"), map[string]*stage{"redis-main": main}) + "job?store=redis-main&name=report")
	b.follow("#answer", "", "Pause…")
	b.press("upgrade\tpause\r")
	b.shows("h1", "report is paused")
	awaitUpdate(t, b.ctx)
	b.shows("body", "You paused the job")

	if err := locks.ResumeJob(t.Context(), "report"); err != nil {
		t.Fatal(err)
	}
	b.shows("h1", "report is failing")
	b.lacks("You paused")

	if err := locks.PauseJob(t.Context(), "report", "bob", "dispute"); err != nil {
		t.Fatal(err)
	}
	b.shows("h1", "report is paused")
	b.lacks("You paused")
}
