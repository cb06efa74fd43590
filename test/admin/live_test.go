package page

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// equalsPage is a script that compares the open page with the HTML of another. It returns true, or the first difference.
// It leaves out what changes with time alone: the values of ages and TTLs, and the scale of charts.
const equalsPage = `(html => {
	const plain = page => {
		const body = page.body.cloneNode(true)
		body.querySelector('#pause').remove()
		body.querySelector('dialog')?.removeAttribute('open') // The script sets it again, after the others.
		for (const x of body.querySelectorAll('time')) x.replaceWith(x.textContent ? 'a time' : 'no time')
		for (const x of body.querySelectorAll('progress')) x.replaceWith(x.position < 0 ? 'no TTL' : 'a TTL')
		for (const x of body.querySelectorAll('svg')) x.replaceWith(x.querySelectorAll('.has, circle').length + ' bars')
		return page.title + body.innerHTML
	}
	const open = plain(document), fresh = plain(new DOMParser().parseFromString(html, 'text/html'))
	if (open === fresh) return true
	let at = 0
	while (open[at] === fresh[at]) at++
	at = Math.max(0, at - 60)
	return '\nopen:  ' + open.slice(at, at + 240) + '\nfresh: ' + fresh.slice(at, at + 240)
})`

// equalsFresh wants the open page to equal a new response for its URL.
func equalsFresh(t *testing.T, ctx context.Context, what string) {
	t.Helper()
	url := eval[string](t, ctx, `location.href`)
	soon(t, ctx, what, func() string {
		html, _ := json.Marshal(get(t, url)) // A string cannot fail.
		return equalsPage + "(" + string(html) + ")"
	})
}

// withoutFlush is a middleware whose ResponseWriter has neither Flush nor Unwrap, as many that log requests.
func withoutFlush(page http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page.ServeHTTP(struct{ http.ResponseWriter }{w}, r)
	})
}

// withStream passes each update of a stream through filter. An error ends the stream.
func withStream(page http.Handler, filter func(update string) (string, error)) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", page)
	mux.HandleFunc("/live", func(w http.ResponseWriter, r *http.Request) { page.ServeHTTP(filtered{w, filter}, r) })
	return mux
}

type filtered struct {
	http.ResponseWriter
	filter func(string) (string, error)
}

func (w filtered) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w filtered) Write(update []byte) (int, error) {
	text, err := w.filter(string(update))
	if err != nil {
		return 0, err
	}
	_, err = io.WriteString(w.ResponseWriter, text)
	return len(update), err
}

func TestOpenPagesEqualFreshOnes(t *testing.T) {
	t.Parallel()
	main, orders := newStage(t), newStage(t)
	locks := pawl.New(main.Share())
	defer locks.Close()
	page := newPage(t, operator("ann"), map[string]*stage{"redis-main": main, "orders-db": orders})
	url := serve(t, page)
	chromium := browser(t)
	windows := map[string]context.Context{}
	for name, address := range map[string]string{
		"overview":    url,
		"search":      url + "?q=billing&jobs=all",
		"second page": url + "?store=orders-db&in=order:&from=50",
		"lock":        url + "lock?store=redis-main&name=stock",
		"job":         url + "job?store=redis-main&name=report",
		"no flush":    serve(t, withoutFlush(page)),
	} {
		windows[name] = window(t, chromium, address)
	}
	// compare waits until the server knows of a change, and then compares all pages.
	compare := func(change string, signs ...string) {
		t.Helper()
		for _, sign := range signs {
			until(t, url, sign)
		}
		for name, ctx := range windows {
			equalsFresh(t, ctx, change+", "+name)
		}
	}
	compare("at the start", "Nothing is held")

	stock := main.hold("stock", "api web-01 1", time.Hour)
	cart := main.hold("cart", "billing pay-01 2", 0)
	permit := ask{name: "pool", who: "billing pay-01 2", kind: driver.Permits, limit: 2}
	held := []driver.Hold{main.enter(permit, false)}
	compare("rows are added", "3 held")

	held = append(held, main.enter(permit, false))
	main.history("report", time.Hour, map[string]any{"last": storedRun("failed", time.Minute, time.Second, "no paper")})
	compare("a row changes, and a job fails", "permits 2/2", "no paper")

	main.free(cart)
	if err := locks.PauseJob(t.Context(), "report", "ann", "upgrade"); err != nil {
		t.Fatal(err)
	}
	compare("a row is removed, and the job is paused", "2 held", "upgrade")

	leave := main.wait("stock", "billing pay-02 3", 10*time.Minute)
	compare("a lock is stuck", "is stuck, with 1 waiting")

	main.fail(errors.New("connection refused"))
	compare("the backend fails", "connection refused")

	main.fail(nil)
	leave()
	compare("the backend is back, and the waiter has left", "No lock is stuck", "nobody waits")

	main.free(stock)
	var many []driver.Hold
	for i := range 55 {
		many = append(many, orders.hold(fmt.Sprint("order:", i), "api web-01 1", 0))
	}
	compare("there is a second page", "55 held", "56 held")

	for _, h := range many {
		orders.free(h)
	}
	for _, h := range held {
		main.free(h)
	}
	if err := locks.DeleteJob(t.Context(), "report"); err != nil {
		t.Fatal(err)
	}
	compare("all are released, and the job is deleted", "Nothing is held")
}

func TestUpdatesKeepSelectionFocusAndClick(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	main.hold("stock", "api web-01 1", time.Hour)
	leave := main.wait("stock", "billing pay-02 3", 10*time.Minute)
	// An update with the lock "first" is held back until the button is down, so that the press can be short.
	arrived, pressed := make(chan struct{}), make(chan struct{})
	var delayed atomic.Bool
	url := serve(t, withStream(newPage(t, nil, map[string]*stage{"redis-main": main}), func(update string) (string, error) {
		if strings.Contains(update, "name=first") && !delayed.Swap(true) {
			close(arrived)
			select {
			case <-pressed:
			case <-t.Context().Done():
			}
		}
		return update, nil
	}))
	ctx := browser(t)
	do(t, ctx, chromedp.Navigate(url))
	awaitText(t, ctx, "h1", "stock is stuck, with 1 waiting")

	eval[bool](t, ctx, `(name => !getSelection().setBaseAndExtent(name, 0, name, 5))(document.querySelector('h1 code').firstChild)`)
	leaveToo := main.wait("stock", "billing pay-03 4", 0)
	awaitText(t, ctx, "h1", "with 2 waiting")
	if got := eval[string](t, ctx, `String(getSelection())`); got != "stock" {
		t.Errorf("after an update, the selection is %q", got)
	}

	do(t, ctx, chromedp.KeyEvent("j"))
	leave()
	leaveToo()
	awaitText(t, ctx, "#quiet", "stock")
	if !eval[bool](t, ctx, `document.activeElement.matches('#quiet a')`) {
		t.Error("a row that has moved has lost the focus")
	}

	at := eval[[]float64](t, ctx, `(r => [r.x + 5, r.y + 5])(document.querySelector('#quiet a').getBoundingClientRect())`)
	main.hold("first", "api web-01 1", 0) // Its row takes the position of the other.
	select {
	case <-arrived:
	case <-time.After(testkit.Timeout):
		t.Fatal("the stream lacks a new lock")
	}
	do(t, ctx, chromedp.MouseEvent("mousePressed", at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
	close(pressed)
	do(t, ctx, chromedp.Sleep(time.Second),
		chromedp.MouseEvent("mouseReleased", at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
	awaitText(t, ctx, "h1", "stock is held")

	do(t, ctx, chromedp.MouseEvent("mousePressed", 1, 1, chromedp.ButtonLeft, chromedp.ClickCount(1)))
	awaitUpdate(t, ctx) // although the release is never reported
}

func TestLabelSaysWhetherUpdatesArrive(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	page := newPage(t, nil, map[string]*stage{"redis-main": main})
	var stalls, ends atomic.Bool
	url := serve(t, withStream(page, func(update string) (string, error) {
		if stalls.Load() {
			<-t.Context().Done() // Only a new connection helps.
		}
		if ends.Load() {
			return "", io.ErrClosedPipe
		}
		return update, nil
	}))
	ctx := browser(t)
	healthy := map[string]context.Context{
		"a stream": window(t, ctx, serve(t, page)),
		"no flush": window(t, ctx, serve(t, withoutFlush(page))),
	}
	for _, ctx := range healthy {
		eval[bool](t, ctx, `top.wrong = '', !new MutationObserver(() => {
			const label = document.querySelector('#fresh').textContent
			if (!label.startsWith('Live')) top.wrong = label
		}).observe(document.querySelector('header'), {subtree: true, childList: true, characterData: true})`)
	}

	do(t, ctx, chromedp.Navigate(url))
	for i, fault := range []*atomic.Bool{&stalls, &ends} {
		awaitUpdate(t, ctx)
		fault.Store(true)
		awaitText(t, ctx, "#fresh", "No connection since")
		main.hold(fmt.Sprint("meanwhile", i), "api web-01 1", 0)
		fault.Store(false)
		awaitText(t, ctx, "#fresh", "Live")
		awaitText(t, ctx, "#quiet", fmt.Sprint("meanwhile", i))
	}

	do(t, ctx, chromedp.KeyEvent("f"))
	awaitText(t, ctx, "#fresh", "Frozen")
	before := eval[string](t, ctx, `document.body.innerText`)
	time.Sleep(2500 * time.Millisecond)
	if after := eval[string](t, ctx, `document.body.innerText`); after != before {
		t.Errorf("a frozen page has changed from %q to %q", before, after)
	}
	do(t, ctx, chromedp.KeyEvent("f"))
	awaitText(t, ctx, "#fresh", "Live")

	for name, ctx := range healthy {
		if label := eval[string](t, ctx, `top.wrong`); label != "" {
			t.Errorf("%s: a page that was up to date said %q", name, label)
		}
	}
}

func TestDialogFollowsItsHold(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	first := main.hold("stock", "api web-01 1", 0)
	url := open(t, operator("ann"), map[string]*stage{"redis-main": main})
	until(t, url, "1 held")
	ctx := browser(t)
	do(t, ctx, chromedp.EmulateViewport(390, 844), chromedp.Navigate(url+"break?store=redis-main&name=stock&hold="+first.ID))
	await(t, ctx, "the first field has the focus", `document.activeElement.name === 'digits'`)
	do(t, ctx, chromedp.KeyEvent(eval[string](t, ctx, `document.querySelector('mark').textContent`)))
	await(t, ctx, "the dialog shows a later renewal",
		fmt.Sprint(`document.querySelector('dialog time').dataset.since > `, time.Now().UnixMilli()))

	leave := main.wait("stock", "billing pay-02 3", 0)
	awaitText(t, ctx, "dialog", "billing on pay-02, pid 3 is next in line")
	equalsFresh(t, ctx, "a waiter has come")

	leave()
	main.free(first)
	main.hold("stock", "successor web-02 2", 0)
	awaitText(t, ctx, "dialog", "This hold has ended")
	shot(t, ctx, "break-ended")
	do(t, ctx, chromedp.KeyEvent("\r")) // The field still has the focus, and what was typed.
	awaitText(t, ctx, "main", "Nothing was released. That hold had already ended")
	awaitUpdate(t, ctx)
	awaitText(t, ctx, "#answer", "successor")
	awaitText(t, ctx, "main", "Nothing was released")
	shot(t, ctx, "outcome")
	if again := get(t, eval[string](t, ctx, `location.href`)); strings.Contains(again, "Nothing was released") {
		t.Error("a reload would show the outcome again")
	}
}

// The browser would show only the response to the second request, which releases nothing.
func TestDoubleClickSubmitsOnce(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	hold := main.hold("stock", "api web-01 1", 0)
	page := newPage(t, operator("ann"), map[string]*stage{"redis-main": main})
	url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page.ServeHTTP(w, r)
		if r.Method == http.MethodPost {
			time.Sleep(2 * time.Second) // The response is sent when this function returns.
		}
	}))
	ctx := browser(t)
	do(t, ctx, chromedp.Navigate(url+"break?store=redis-main&name=stock&hold="+hold.ID))
	eval[bool](t, ctx, `document.querySelector('[name=digits]').value = document.querySelector('mark').textContent,
		[0, 500].every(ms => setTimeout(() => document.querySelector('button.break').click(), ms))`)
	awaitText(t, ctx, "main", "You force-released the hold")
}
