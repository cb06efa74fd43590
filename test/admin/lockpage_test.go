package page

// This file checks in a browser that the pages of locks state only what is known, in a narrow and in a wide window.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// showsInFull checks that n elements match a selector, and that none of them cuts off its content.
func (b tab) showsInFull(selector string, n int) {
	b.t.Helper()
	cut := eval[[]bool](b.t, b.ctx, fmt.Sprintf(`[...document.querySelectorAll(%q)].map(x =>
		!x.checkVisibility() || x.scrollWidth > x.clientWidth || x.scrollHeight > x.clientHeight)`, selector))
	if fmt.Sprint(cut) != fmt.Sprint(make([]bool, n)) {
		b.t.Errorf("want %d of %s in full, got these cut off: %v", n, selector, cut)
	}
}

func TestHoldThatEndsElsewhereHasOnlyEnded(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("export", "deploy:nightly-export-invoices.sh batch-worker-eu-central-07 4190001", time.Minute)
		b.visit(open(t, operator("ann"), map[string]*stage{"redis-main": main}) + "lock?store=redis-main&name=export")
		b.shows("#answer", "export is held", " s or more (estimated), ")

		locks := connect(t, main.Share(), nil)
		info, err := locks.Inspect(t.Context(), "export")
		if err == nil {
			err = locks.Steal(t.Context(), "export", info.Holders[0]) // as pawl unlock does
		}
		if err != nil {
			t.Fatal(err)
		}
		b.shows("#more", "Previous holders", "ended")
		b.lacks("released")
		b.showsInFull("#more td", 4)
		b.keep("ended")
	})
}

func TestFreezeKeepsTheWarningOfALostServer(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("stock", "api web-01 1", 0)
		var down atomic.Bool
		page := newPage(t, operator("ann"), map[string]*stage{"redis-main": main})
		b.visit(serve(t, withStream(page, func(update string) (string, error) {
			if down.Load() {
				panic(http.ErrAbortHandler) // which closes the connection
			}
			return update, nil
		})) + "lock?store=redis-main&name=stock")
		b.shows("#answer", "Force-release…")
		down.Store(true)
		b.shows("#fresh", "No connection since")

		const look = `(s => s.backgroundColor + s.color)(getComputedStyle(document.querySelector('#pause')))`
		released := eval[string](t, b.ctx, look)
		b.press("f")
		b.is("the button is pressed", `document.querySelector('#pause').ariaPressed === 'true'`)
		if eval[string](t, b.ctx, look) == released {
			t.Error("the button looks the same whether it is pressed or not")
		}
		b.lacks("Frozen", "Force-release…", "pawl unlock")
		b.keep("lost-frozen")

		down.Store(false)
		b.press("f")
		b.shows("#answer", "Force-release…")
		b.press("f")
		b.shows("#fresh", "Frozen")
		b.keep("frozen")
	})
}

func TestWaitersOfOneCommandAreToldApart(t *testing.T) {
	atWidths(t, func(t *testing.T, b tab) {
		const command = "deploy:nightly-export-invoices.sh batch-worker-eu-central-0"
		main := newStage(t)
		main.hold("export", command+"7 4190007", time.Hour)
		for i := range 3 {
			main.wait("export", fmt.Sprint(command, i, " 419000", i), 10*time.Minute)
		}
		b.visit(open(t, nil, map[string]*stage{"redis-main": main}))
		b.shows("h1", "export is stuck")
		labels := eval[[]string](t, b.ctx, `document.querySelector('figure').textContent.match(/(holder|waiter \d):|pid \d{7}/g) ?? []`)
		if want := []string{"holder:", "pid 4190007", "waiter 1:", "pid 4190000", "waiter 2:", "pid 4190001",
			"waiter 3:", "pid 4190002"}; !slices.Equal(labels, want) {
			t.Errorf("the timeline has the labels %q", labels)
		}
		b.showsInFull("figure p", 4)
		b.keep("waiters-list")

		b.follow(".locks", "", "export")
		b.shows("#queue", "central-00 pid 4190000", "central-02 pid 4190002")
		b.showsInFull("#queue td.who", 4)
		b.keep("waiters")
	}, phone, tablet, desktop)
}

// listedOnce is a backend whose second listing does not end.
type listedOnce struct {
	*stage
	listed atomic.Bool
}

func (d *listedOnce) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	if d.listed.Swap(true) {
		<-ctx.Done()
	}
	return d.stage.List(ctx, prefix)
}

// show serves a page for an operator over one backend, which is called main.
func show(t *testing.T, d driver.Driver) string {
	client := pawl.New(d)
	t.Cleanup(func() { client.Close() })
	page := admin.New(operator("ann"), admin.Store{Name: "main", Client: client})
	t.Cleanup(page.Close)
	return serve(t, page)
}

func TestSearchFindsALockThatIsNotYetListed(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := newStage(t)
		for i := range 440 {
			main.hold(fmt.Sprint("backup:export:", i), "api web-01 1", 0)
		}
		url := show(t, &listedOnce{stage: main})
		until(t, url, "main</b><span> 440 held")
		main.hold("export", "api web-02 2", 0)

		b.visit(url + "?q=refund")
		b.shows("#foot", "No lock or job matched at the last listing", "found by its exact name")
		b.keep("search-none")
		b.visit(url + "?q=export")
		b.is("the lock is first", `document.querySelector('td.lock').textContent === 'export'`)
		b.shows("#foot", "1 to 50 of 441")
		b.keep("search")

		b.visit(url + "?store=mian")
		b.shows("body", `No backend is called "mian"`)
	})
}

// refusesReleases is a backend that refuses releases while it is told so.
type refusesReleases struct {
	*stage
	refuses atomic.Bool
}

func (d *refusesReleases) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if d.refuses.Load() {
		return outcome.NotApplied(errors.New("the disk is full"))
	}
	return d.stage.Release(ctx, h, end)
}

func TestForceReleaseAmongManyHolders(t *testing.T) {
	atBothWidths(t, func(t *testing.T, b tab) {
		main := &refusesReleases{stage: newStage(t)}
		for i := range 55 {
			main.enter(ask{name: "pool", who: fmt.Sprint("worker web-01 ", 100+i), kind: driver.Permits, limit: 55,
				age: time.Duration(55-i) * time.Minute}, false)
		}
		b.visit(show(t, main) + "lock?store=main&name=pool")
		b.follow("#queue", "", "Show all")
		b.is("the labels of the axis do not overlap", `[...document.querySelectorAll('#queue th text')].
			map(x => x.getBoundingClientRect()).filter(r => r.width).every((r, i, all) => !i || all[i - 1].right < r.left)`)
		b.follow("#queue tr", "pid 154", "Force-release…")
		b.follow("dialog", "", "Cancel")

		b.follow("#queue tr", "pid 154", "Force-release…")
		b.shows("dialog", "may keep working until it notices")
		main.refuses.Store(true)
		b.press(eval[string](t, b.ctx, `document.querySelector('mark').textContent`) + "\r")
		b.shows("dialog", "The force-release failed: backend unavailable: the disk is full")
		b.keep("refused")

		main.refuses.Store(false)
		b.confirmForceRelease()
		b.shows("#outcome", "may keep working until it notices")
		b.shows("#queue", "pid 153")
		b.lacks("not stopped", "Show all")
		b.keep("force-released")
	})
}

func TestLocksAreNotKnownAfterAShortRestart(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		server := redistest.Start(t)
		redis := backend{open: func() (driver.Driver, error) { return redislock.Open(t.Context(), server.URL, nil) }}
		locks := redis.connect(t).With(pawl.Options{TTL: time.Hour})
		for i := range 468 {
			lease, err := locks.Mutex(fmt.Sprint("order:", i)).Lock(t.Context())
			if err == nil {
				_, err = lease.Detach() // Close would wait for it.
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		b.visit(newUser(t, redis.connect(t)).url)
		b.shows("#stores", "468 held")

		server.Kill()
		b.shows("h1", "main cannot be read")
		eval[bool](t, b.ctx, `top.claim = '', !new MutationObserver(() => {
			top.claim ||= document.body.innerText.match(/\b[1-9]\d* held/)?.[0] ?? ''
			top.claim ||= document.querySelector('.locks tbody tr:not(.stale)')?.innerText ?? ''
		}).observe(document.body, {subtree: true, childList: true, characterData: true})`)
		server.Restart()
		b.is("the backend responds", `!document.querySelector('.failure')`)
		b.keep("restarted")
		b.shows("#stores", "main 0 held")
		if claim := eval[string](t, b.ctx, `top.claim`); claim != "" {
			t.Errorf("the backend was empty, but the page showed %q", claim)
		}
	})
}

// search types a text into the search box, and submits it.
func (b tab) search(text string) {
	b.t.Helper()
	eval[bool](b.t, b.ctx, `top.left = true, (box => (box.focus(), box.select(), true))(document.querySelector('[name=q]'))`)
	b.press(text + "\r")
	b.is("the results are shown", `!top.left`)
}

func TestBackShowsTheEarlierSearch(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("cart", "api web-01 1", 0)
		main.hold("stock", "api web-01 1", 0)
		b.visit(show(t, main))
		b.shows(".locks", "cart")
		b.search("cart")
		b.search("stock")
		b.leave(`history.back()`)
		b.shows(".locks", "cart")
		awaitUpdate(t, b.ctx)
		if box := eval[string](t, b.ctx, `document.querySelector('[name=q]').value`); box != "cart" {
			t.Errorf("the box shows %q above the results for cart", box)
		}
	})
}

func TestSearchFindsAProcessAndSaysWhereItHasLooked(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main, orders := newStage(t), newStage(t)
		main.hold("order:47", "api web-01 8123", 0)
		main.hold("order:48", "api web-01 4711", 0)
		main.hold("stock", "api web-02 81234", 0)
		main.wait("stock", "billing pay-01 99", 0)
		orders.hold("invoice", "api web-03 5", 0)
		url := open(t, nil, map[string]*stage{"redis-main": main, "orders-db": orders})
		until(t, url, "4 held, 1 waiting")
		b.visit(url)
		finds := func(want string) {
			t.Helper()
			if got := eval[string](t, b.ctx, `[...document.querySelectorAll('td.lock')].map(x => x.textContent).join()`); got != want {
				t.Errorf("%s finds %q, want %q", eval[string](t, b.ctx, `location.search`), got, want)
			}
		}
		for _, c := range [][2]string{{"8123", "order:47"}, {"pid 81234", "stock"}, {"web-01 pid 4711", "order:48"},
			{"99", "stock"}, {"47", "order:47"}, {"11", ""}} { // A part of a number is no process ID.
			b.search(c[0])
			finds(c[1])
		}
		b.lacks("were searched")

		b.visit(url + "?in=order:")
		b.search("stock")
		b.shows("#foot", "Only the names that begin with order: were searched")
		b.keep("search-group")
		b.follow("#foot", "", "Search all")
		finds("stock")

		b.visit(url + "?store=redis-main")
		b.search("api")
		b.shows("#foot", "1 to 3 of 3", "Only the names in redis-main were searched")
		b.follow("#foot", "", "Search all")
		b.shows("#foot", "1 to 4 of 4")
	})
}

func TestForceReleasePromisesTheLockToNobody(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("stock", "api web-01 1", time.Hour)
		main.wait("stock", "suspended pay-02 3", time.Minute) // It never asks again.
		b.visit(show(t, main) + "lock?store=main&name=stock")
		b.follow("#answer", "", "Force-release…")
		b.shows("dialog", "suspended on pay-02, pid 3 is next in line")
		b.lacks("gets the lock")
		b.keep("next-in-line")
	})
}

func TestAddressAloneReportsNoOutcome(t *testing.T) {
	onPhoneAndDesktop(t, func(t *testing.T, b tab) {
		main := newStage(t)
		main.hold("cart", "api web-01 1", 0)
		stock := main.hold("stock", "api web-01 1", 0)
		main.history("report", time.Hour, map[string]any{})
		url := show(t, main)
		reportsNothing := func() {
			t.Helper()
			for _, page := range []string{"lock?name=stock&store=main&outcome=released", "job?name=report&store=main&outcome=resume",
				"lock?name=stock&store=main&outcome=released&of=" + stock.ID, "lock?name=cart&store=main&outcome=ended"} {
				b.visit(url + page)
				awaitUpdate(t, b.ctx)
				b.lacks("You ", "Nothing was released")
			}
		}
		reportsNothing()

		b.visit(url + "lock?store=main&name=cart")
		b.follow("#answer", "", "Force-release…")
		b.confirmForceRelease()
		reportsNothing()
	})
}
