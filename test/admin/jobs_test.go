package page

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// history stores the history of a job, since real runs cannot be days old. A run that is not given does not exist.
func (s *stage) history(name string, next time.Duration, runs map[string]any) {
	s.t.Helper()
	if next != 0 {
		runs["next"] = time.Now().Add(next)
	}
	storeHistory(s.t, s, name, runs)
}

func storeHistory(t testing.TB, d driver.ResultStore, name string, fields map[string]any) {
	t.Helper()
	text, err := json.Marshal(fields)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.PutResult(t.Context(), "@job:"+name, append([]byte("0000000000000000001"), text...), time.Hour); err != nil {
		t.Fatal(err)
	}
}

// storedRun returns a run for history.
func storedRun(outcome string, ago, took time.Duration, failure string) map[string]any {
	started := time.Now().Add(-ago)
	return map[string]any{"tick": started.Truncate(time.Minute), "started": started, "ns": took, "attempt": 1,
		"node": "shop@web-01 (pid 4398)", "outcome": outcome, "error": failure}
}

// running holds the locks of a run that two idle nodes wait for, and returns the run for history.
func (s *stage) running(name string, ago time.Duration) map[string]any {
	run := storedRun("running", ago, 0, "")
	tick := name + "@" + run["tick"].(time.Time).UTC().Format(time.RFC3339)
	s.enter(ask{name: tick, who: "shop@web-01 web-01 4398", kind: driver.Once, age: ago}, false)
	for _, node := range []string{"shop@web-02 web-02 511", "shop@web-03 web-03 730"} {
		s.enter(ask{name: tick, who: node, kind: driver.Once, age: ago}, true)
	}
	run["hold"] = s.hold(name, "shop@web-01 web-01 4398", ago).ID
	return run
}

func TestJobsInEveryState(t *testing.T) {
	t.Parallel()
	type runs = map[string]any
	const m, h = time.Minute, time.Hour
	main := newStage(t)
	success, earlier := storedRun("succeeded", 20*m, 340*time.Millisecond, ""), storedRun("succeeded", 27*h, 12*m, "")
	main.history("cleanup", 40*m, runs{"last": success, "success": success})
	main.history("report", 23*h, runs{"running": main.running("report", 25*m), "last": earlier, "success": earlier})
	main.history("vat:quarterly", 9*24*h, runs{})
	main.history("launch-mail", 0, runs{"last": earlier, "success": earlier})
	main.history("reindex", 5*h, runs{"last": storedRun("interrupted", 3*m, 2*m, "context canceled"), "success": earlier})
	main.history("invoices", 21*h, runs{"success": earlier,
		"last": storedRun("failed", 3*h, 4*time.Second, "upload the invoice 71020: "+strings.Repeat("503 Service Unavailable; ", 15))})
	main.history("thumbnails", 4*m, runs{"last": storedRun("panicked", m, time.Millisecond, "panic: index out of range [3]")})
	main.history("export", 20*h, runs{"running": storedRun("running", 4*h, 0, ""), "success": earlier}) // without its hold
	main.history("warehouse/berlin/stock-level-synchronization", -3*h, runs{"last": earlier, "success": earlier})
	main.history("sync", -2*h, runs{"running": main.running("sync", 3*h), "last": earlier, "success": earlier})
	url := open(t, nil, map[string]*stage{"redis-main": main})
	until(t, url, "5 jobs need attention")
	until(t, url, "on standby")
	ctx := browser(t)
	see(t, ctx, "jobs-all", url+"?jobs=all", "No lock is stuck", "cleanupok", "reportrunning", "vat:quarterlynew",
		"launch-mailended", "reindexinterruptedinterrupted: context canceled", "invoicesfailing",
		"thumbnailsfailing1panicked", "exportfailingdied",
		"syncoverdue", "no node has started the tick", "2 on standby")
	see(t, ctx, "jobs", url, "5 of 10 jobs")
	if y := eval[float64](t, ctx, `document.querySelector('td.lock').getBoundingClientRect().bottom`); y > 700 {
		t.Errorf("the jobs push the first lock down to %v px", y)
	}
}

func TestRerunAndPauseByKeyboard(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	locks := pawl.New(main.Share())
	defer locks.Close()
	const period = 1000 * time.Hour
	call := func(result error) {
		tick := time.Now().Truncate(period)
		locks.Schedule("invoices", period).RunTick(t.Context(), tick, 0, func(context.Context) error { return result })
	}
	call(errors.New("upload the invoice 71020: " + strings.Repeat("503 Service Unavailable; ", 15)))
	url := open(t, operator("oncall"), map[string]*stage{"redis-main": main})
	until(t, url, "1 job needs attention")
	ctx := browser(t)
	shows := func(text string) {
		t.Helper()
		awaitText(t, ctx, "#answer", text)
	}
	confirm := func(action string) {
		do(t, ctx, chromedp.Navigate(eval[string](t, ctx, `document.querySelector('a[href^=`+action+`]').href`)))
		shot(t, ctx, action)
		do(t, ctx, chromedp.KeyEvent("upgrade\t"+action+"\r"))
	}
	do(t, ctx, chromedp.Navigate(url), chromedp.KeyEvent("j\r"))
	shows("invoices is failing")
	see(t, ctx, "job", eval[string](t, ctx, `location.href`), "Recent runs", "upload the invoice 71020")
	awaitText(t, ctx, ".runs", "upload the invoice 71020")
	confirm("rerun")
	shows("requested")
	call(nil)
	shows("invoices is ok")
	confirm("pause")
	shows("invoices is paused")
	confirm("resume")
	shows("invoices is ok")
}
