package page

// This file does in a browser what operators do when something is wrong, in a narrow and in a wide window.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	neturl "net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// tab is a window of a browser.
type tab struct {
	t     *testing.T
	ctx   context.Context
	width int64
}

// The widths of windows, in pixels.
const phone, tablet, desktop = 390, 800, 1400

func atBothWidths(t *testing.T, f func(t *testing.T, b tab))      { atWidths(t, f, tablet, desktop) }
func onPhoneAndDesktop(t *testing.T, f func(t *testing.T, b tab)) { atWidths(t, f, phone, desktop) }

func atWidths(t *testing.T, f func(t *testing.T, b tab), widths ...int64) {
	t.Parallel()
	for _, width := range widths {
		t.Run(fmt.Sprint(width), func(t *testing.T) {
			t.Parallel()
			b := tab{t, browser(t), width}
			do(t, b.ctx, chromedp.EmulateViewport(width, 900))
			f(t, b)
		})
	}
}

// another opens a URL in a new window of the same width.
func (b tab) another(url string) tab {
	b.ctx = window(b.t, b.ctx, url)
	do(b.t, b.ctx, chromedp.EmulateViewport(b.width, 900))
	return b
}

func (b tab) visit(url string) {
	b.t.Helper()
	do(b.t, b.ctx, chromedp.Navigate(url))
}

func (b tab) press(keys string) {
	b.t.Helper()
	do(b.t, b.ctx, chromedp.KeyEvent(keys))
}

func (b tab) shows(selector string, texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		awaitText(b.t, b.ctx, selector, text)
	}
}

func (b tab) lacks(texts ...string) {
	b.t.Helper()
	page := eval[string](b.t, b.ctx, `document.body.innerText`)
	for _, text := range texts {
		if strings.Contains(page, text) {
			b.t.Errorf("the page has %q:\n%s", text, page)
		}
	}
}

func (b tab) is(what, condition string) {
	b.t.Helper()
	await(b.t, b.ctx, what, condition)
}

// follow clicks the visible link that has a text, within the first element of a selector that has another.
func (b tab) follow(selector, within, text string) {
	b.t.Helper()
	link := fmt.Sprintf(`[...[...document.querySelectorAll(%q)].find(x => x.innerText.includes(%q)).querySelectorAll('a')].
		find(a => a.checkVisibility() && a.textContent.includes(%q))`, selector, within, text)
	b.is("there is a link "+text, "!!"+link)
	b.leave(link + `.click()`)
}

// leave runs a script that leads to another page, and waits for that.
func (b tab) leave(script string) {
	b.t.Helper()
	eval[bool](b.t, b.ctx, `top.left = true, `+script+`, true`)
	b.is("another page is shown", `!top.left`)
}

// confirmForceRelease types the marked characters, and waits for the outcome.
func (b tab) confirmForceRelease() {
	b.t.Helper()
	b.press(eval[string](b.t, b.ctx, `document.querySelector('mark').textContent`) + "\r")
	b.shows("#outcome", "You force-released the hold")
}

// standsStill checks that no text changes for a while, apart from the clock in the header.
func (b tab) standsStill() {
	b.t.Helper()
	const text = `document.querySelector('#answer').innerText + [...document.querySelectorAll('td')].map(x => x.innerText)`
	before := eval[string](b.t, b.ctx, text)
	time.Sleep(2500 * time.Millisecond)
	if after := eval[string](b.t, b.ctx, text); after != before {
		b.t.Errorf("the page has changed from %q to %q", before, after)
	}
}

// keep checks that the page fits its window, and keeps a picture.
func (b tab) keep(name string) {
	b.t.Helper()
	if eval[bool](b.t, b.ctx, `document.documentElement.scrollWidth > innerWidth`) {
		b.t.Errorf("%s: the page is wider than the window", name)
	}
	shot(b.t, b.ctx, fmt.Sprint(name, "-", b.width))
}

// failedJob gives a job a run that has failed.
func (s *stage) failedJob(name string) {
	s.history(name, time.Hour, map[string]any{"last": storedRun("failed", time.Minute, time.Second, "no paper")})
}

const canConfirm = `!document.querySelector('dialog .break').disabled`

func TestRedisIsFrozenAndStopped(t *testing.T) {
	atBothWidths(t, func(t *testing.T, held tab) {
		server := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
		b := backend{open: func() (driver.Driver, error) { return redislock.Open(t.Context(), server.URL, nil) }}
		locks := b.connect(t).With(pawl.Options{TTL: time.Hour})
		lease, err := locks.Mutex("stock").Lock(t.Context())
		if err == nil {
			_, err = lease.Detach() // Close would wait for it.
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := locks.PauseJob(t.Context(), "report", "ann", "upgrade"); err != nil {
			t.Fatal(err)
		}
		url := newUser(t, b.connect(t)).url
		held.visit(url + "lock?store=main&name=stock")
		free, job := held.another(url+"lock?store=main&name=cart"), held.another(url+"job?store=main&name=report")
		list, dialog := held.another(url), held.another(url+"lock?store=main&name=stock")
		dialog.follow("#answer", "", "Force-release…")
		isUp := func() {
			t.Helper()
			held.shows("#answer", "stock is held", "Force-release…")
			free.shows("h1", "cart is free")
			job.shows("#answer", "report is paused", "Resume…")
			job.lacks("cannot be read")
			list.shows("#answer", "No lock is stuck in main. 1 held")
			dialog.is("the dialog can be confirmed", canConfirm)
		}
		isUp()

		for _, fault := range [][2]func(){{server.Stop, server.Cont}, {server.Kill, server.Restart}} {
			fault[0]()
			for name, b := range map[string]tab{"held": held, "free": free, "job": job, "list": list} {
				b.shows("h1", "main cannot be read", "The last reading was at")
				b.lacks("is held", "is free", "is paused", "is stuck", "1 held", "Force-release", "Resume", "pawl unlock", "pawl job")
				b.keep("outage-" + name)
			}
			list.standsStill()
			job.standsStill()
			dialog.shows("dialog", "Wait until the present state can be read")
			dialog.is("the dialog cannot be confirmed", "!"+canConfirm)
			dialog.keep("outage-dialog")

			fault[1]()
			isUp()
		}
	})
}

func TestStuckLockIsNotKnownInAnOutage(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("stock", "api web-01 1", time.Hour)
		main.wait("stock", "billing pay-02 3", 10*time.Minute)
		b.visit(open(t, operator("ann"), map[string]*stage{"redis-main": main}))
		b.shows("h1", "stock is stuck")

		main.fail(errors.New("connection refused"))
		b.shows("h1", "redis-main cannot be read")
		b.shows(".locks", "unknown since")
		b.lacks("is stuck", "Force-release")

		main.fail(nil)
		b.shows("h1", "stock is stuck")
	})
}

func TestLostServerStaysInView(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("stock", "api web-01 1", time.Hour)
		main.wait("stock", "billing pay-02 3", 10*time.Minute)
		for i := range 45 {
			main.hold(fmt.Sprint("order:", i), "api web-01 1", 0)
		}
		var down atomic.Bool
		page := newPage(t, operator("ann"), map[string]*stage{"redis-main": main})
		b.visit(serve(t, withStream(page, func(update string) (string, error) {
			if down.Load() {
				panic(http.ErrAbortHandler) // which closes the connection
			}
			return update, nil
		})))
		b.shows("#answer", "stock is stuck", "Force-release…")
		b.is("the list is scrolled", `scrollTo(0, 1e6), scrollY > 300`)

		down.Store(true)
		b.shows("#fresh", "No connection since")
		b.is("the notice is in view", `(r => document.elementFromPoint(r.x + 5, r.y + 5)?.id === 'fresh')(
			document.querySelector('#fresh').getBoundingClientRect())`)
		b.is("the title and the headline claim nothing", `document.title.startsWith('No connection') &&
			getComputedStyle(document.querySelector('h1'), '::before').content.includes('Last known')`)
		b.lacks("Force-release…", "46 held")
		b.standsStill()
		b.keep("lost")

		down.Store(false)
		b.shows("#answer", "Force-release…")
		b.is("the title is back", `document.title.startsWith('1 stuck')`)
	})
}

func TestTwoBackendsAreToldApart(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		const eu, us = "redis-production-cluster-eu", "redis-production-cluster-us"
		var stores []admin.Store
		for _, name := range []string{eu, us} {
			s := newStage(t)
			s.hold("stock", "api web-01 1", 0)
			s.failedJob("report")
			stores = append(stores, admin.Store{Name: name, Client: connect(t, s, nil)})
		}
		page := admin.New(operator("ann"), stores...)
		t.Cleanup(page.Close)
		url := serve(t, page)
		b.visit(url)
		b.is("each row shows its backend in full", `[...document.querySelectorAll('td.store')].filter(x =>
			x.checkVisibility() && x.scrollWidth <= x.clientWidth && x.scrollHeight <= x.clientHeight).length === 4`)
		b.keep("two")

		b.follow("#stores", "", us)
		b.shows("#names", "Only "+us)
		b.shows("#answer", "1 job needs attention", "No lock is stuck in "+us)
		b.keep("filtered")
		b.follow("#names", "", "All")
		b.shows("#answer", "2 jobs need attention")

		b.follow(".locks tr", us, "stock")
		b.follow("#answer", "", "Force-release…")
		b.shows("dialog", "Force-release stock in "+us+"?", "api on web-01, pid 1")
		b.confirmForceRelease()
		b.shows("#outcome", "stock in "+us+", from api on web-01, pid 1")
		b.keep("released")
		until(t, url+"lock?name=stock&store="+eu, "is held")

		b.visit(url + "job?name=report&store=" + us)
		for _, action := range []string{"Rerun", "Pause", "Resume"} {
			b.follow("#answer", "", action)
			b.shows("dialog", action+" report in "+us+"?")
			b.press("upgrade\t" + action + "\r")
			b.shows("#outcome", "report in "+us)
		}
	})
}

func TestBackAndReloadReportNoFalseOutcome(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("stock", "api web-01 1", 0)
		main.failedJob("report")
		url := open(t, operator("ann"), map[string]*stage{"redis-main": main})
		showsItAsItIs := func(headline string) {
			t.Helper()
			for _, script := range []string{`history.back()`, `location.reload()`} {
				b.leave(script)
				b.shows("h1", headline)
				b.lacks("Nothing was", "Cancel")
			}
		}

		b.visit(url + "lock?store=redis-main&name=stock")
		b.follow("#answer", "", "Force-release…")
		b.press("nope\tit hangs\r")
		b.shows("dialog", "Nothing was released")
		b.is("the reason is kept", `document.querySelector('[name=reason]').value === 'it hangs'`)
		b.confirmForceRelease()
		showsItAsItIs("stock is free")

		b.visit(url + "job?store=redis-main&name=report")
		b.shows("#answer", time.Now().Add(time.Hour).Format(" MST"))
		b.follow("#answer", "", "Pause…")
		for _, c := range []struct {
			reason string
			valid  bool
		}{{strings.Repeat("x", 500), true}, {strings.Repeat("停", 171), false}, {strings.Repeat("停", 170), true}} {
			b.is(fmt.Sprint("a reason of ", len(c.reason), " bytes is valid: ", c.valid), fmt.Sprintf(`(field => {
				field.value = %q
				field.dispatchEvent(new Event('input'))
				return field.validity.valid === %v
			})(document.querySelector('[name=reason]'))`, c.reason, c.valid))
		}
		b.press("\tpause\r")
		b.shows("#outcome", "You paused the job")
		showsItAsItIs("report is paused")
	})
}

func TestThirdOfFiveHoldersIsForceReleased(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		url := open(t, operator("ann"), map[string]*stage{"redis-main": main})
		for name, kind := range map[string]driver.Kind{"pool": driver.Permits, "prices": driver.Read} {
			for i := 1; i <= 5; i++ {
				a := ask{name: name, who: fmt.Sprintf("worker web-01 %d export %d", 100+i, i), kind: kind,
					age: time.Hour / time.Duration(i)}
				if kind == driver.Permits {
					a.limit = 5
				}
				main.enter(a, false)
			}
			b.visit(url + "lock?store=redis-main&name=" + name)
			b.shows("#queue", "“export 1”", "“export 5”")
			b.keep("holders")

			b.follow("#queue tr", "“export 3”", "Force-release…")
			b.shows("dialog", "pid 103, for “export 3”")
			b.confirmForceRelease()
			b.shows("#queue", "“export 1”", "“export 2”", "“export 4”", "“export 5”")
			b.lacks("export 3")
		}
	})
}

func TestNamesAreDrawnAsTheyAre(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		const chinese = "库存同步上海仓库夜间批量任务第一批次华东区域主库"
		names := []string{"a b", "a  b", "import: daily", "the nightly report of warehouses", "库存\u3000同步", chinese}
		main := newStage(t)
		for _, name := range names {
			main.hold(name, "api web-01 1", 3*time.Hour-time.Minute)
		}
		url := open(t, nil, map[string]*stage{"redis-main": main})
		b.visit(url)
		for _, name := range names {
			b.is(name+" is drawn", fmt.Sprintf(`[...document.querySelectorAll('.lock a')].some(a =>
				[...a.children].map(x => x.innerText).join('') === '%s')`, name))
		}
		b.is("the end of every name is visible", `[...document.querySelectorAll('.lock b')].every(x =>
			x.scrollWidth <= x.clientWidth && x.getBoundingClientRect().right <= x.closest('td').getBoundingClientRect().right)`)
		awaitUpdate(t, b.ctx)
		b.shows("td.age", "3 h")
		b.keep("names")

		b.visit(url + "?q=" + neturl.QueryEscape("库存\u3000同"))
		b.leave(`document.querySelector('form').submit()`) // with the text that the field shows
		b.shows("#foot", "1 to 1 of 1")
		b.visit(url + "lock?store=redis-main&name=a++b")
		b.shows("h1", "a  b is held")
	})
}

func TestTheWayBackKeepsTheSearchAndThePage(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("cart", "api web-01 1", 0)
		main.failedJob("order-report")
		for i := range 55 {
			main.hold(fmt.Sprint("order:", i), "api web-01 1", 0)
		}
		b.visit(open(t, nil, map[string]*stage{"redis-main": main}) + "?q=order")
		b.follow("#foot", "", "Next")
		for _, trip := range [][2]string{{".locks", ""}, {".locks", "All locks"}, {".jobs", "All jobs"}} {
			b.follow(trip[0], "", "order")
			if trip[1] == "" {
				b.press("\u001b")
			} else {
				b.follow("#answer", "", trip[1])
			}
			b.shows("#foot", "51 to 55 of 55")
		}
	})
}

func TestBehindAReverseProxyWithAPrefix(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.failedJob("report")
		origin, err := neturl.Parse(open(t, operator("ann"), map[string]*stage{"redis-main": main}))
		if err != nil {
			t.Fatal(err)
		}
		const prefix = "/ops/locks"
		mux := http.NewServeMux()
		mux.Handle(prefix+"/", http.StripPrefix(prefix, &httputil.ReverseProxy{
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(origin) }})) // It also replaces the host, as nginx does.
		mux.HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s is outside the prefix", r.URL) })
		b.visit(serve(t, mux) + prefix[1:] + "/")

		b.is("the style is loaded", `getComputedStyle(document.querySelector('header')).display === 'flex'`)
		main.hold("stock", "api web-01 1", 0)
		b.follow(".locks", "", "stock") // Only the stream can bring that row.
		b.follow("#answer", "", "Force-release…")
		b.confirmForceRelease()
		b.shows("h1", "stock is free")

		b.press("\u001b")
		b.follow(".jobs", "", "report")
		b.follow("#answer", "", "Pause…")
		b.press("upgrade\tpause\r")
		b.shows("h1", "report is paused")
	})
}
