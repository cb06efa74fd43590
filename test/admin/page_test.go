// Package page looks at the page of the locks with a real browser.
package page

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	neturl "net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// quiet puts the locks of a shop on two backends. None of them is stuck.
func quiet(main, orders *stage) {
	for i, name := range []string{"cart:merge:88213", "cart:merge:90417", "cart:merge:90552", "catalog:prices",
		"coupon:winter-50", "invoice:71020", "order:4711", "order:4712", "search:reindex", "stock:20991", "stock:20993",
		"supplier:ftp", "warehouse/berlin/gate-3", "warehouse/berlin/gate-4", "库存:同步:上海"} {
		main.hold(name, fmt.Sprintf("shop-api web-%02d %d", i%4+1, 4398+i), time.Duration(i)*time.Second)
	}
	main.hold("catalog:import:supplier-14", "importer job-04 2207 spring list", 8*time.Minute)
	main.enter(ask{name: "elect/scheduler", who: "scheduler job-01 288", kind: driver.Leader, age: 6 * 24 * time.Hour},
		false)
	main.enter(ask{name: "elect/scheduler", who: "scheduler job-02 301", kind: driver.Leader, age: 2 * 24 * time.Hour},
		true)
	main.enter(ask{name: "cron/newsletter", who: "mailer mail-01 768", kind: driver.Once, age: 3 * time.Minute}, false)
	orders.hold("deploy/shop-frontend", "pawl-run ci-04 91822 release 412", 20*time.Second)
	orders.wait("deploy/shop-frontend", "pawl-run ci-05 5120 release 413", 4*time.Second)
	orders.hold("vat:return:2026-11", "reports job-03 1620", 5*time.Minute)
	orders.hold("ticket:77120", "support-api web-05 2040", 41*time.Second)
}

// odd adds what is worth a look.
func odd(main, orders *stage) {
	for i := range 5 {
		main.enter(ask{name: "img:render", who: fmt.Sprintf("thumbnailer img-%d 90", i+1), kind: driver.Permits,
			limit: 5, age: 52 * time.Second}, false)
	}
	for i := range 4 {
		main.enter(ask{name: "img:render", who: "uploads web-02 4400", kind: driver.Permits, limit: 5,
			age: time.Duration(38-9*i) * time.Second}, true)
	}
	main.enter(ask{name: "legacy:price-export", who: "", age: 3 * 24 * time.Hour, left: func() time.Duration {
		return -1
	}}, false)
	began := time.Now()
	orders.enter(ask{name: "mail:digest:2026-w51", who: "mailer mail-02 771", age: 94 * time.Second,
		left: func() time.Duration {
			if time.Since(began) < 3*time.Second {
				return 30 * time.Second
			}
			return max(12*time.Second-time.Since(began)/10, time.Second)
		}}, false)
}

// stuck lets one lock change hands as usual, and then no more, while others come to wait for it.
func stuck(main *stage) driver.Hold {
	const name = "checkout:settle:eu"
	for i := range 5 {
		h := main.hold(name, fmt.Sprintf("billing-worker pay-%02d 81%02d", 4+i%3, i), 0)
		time.Sleep(1300 * time.Millisecond)
		main.free(h)
		time.Sleep(300 * time.Millisecond)
	}
	h := main.hold(name, "billing-worker pay-07 8123 settle October", 0)
	for i, who := range []string{"payments-api pay-01 8090", "payments-api pay-02 8094", "payments-api pay-04 8071",
		"refunds pay-03 6120", "payments-api pay-01 8090", "payments-api pay-05 8102", "refunds pay-06 6133",
		"payments-api pay-02 8094", "pawl-run ci-04 92110"} {
		time.Sleep(time.Duration(300+100*i) * time.Millisecond)
		main.wait(name, who, 0)
	}
	return h
}

// look is a way to look at the page.
type look struct {
	name          string
	width, height int64
	scheme        string
}

var looks = []look{{"light-1280", 1280, 900, "light"}, {"dark-1280", 1280, 900, "dark"}, {"light-800", 800, 1100, "light"},
	{"dark-390", 390, 844, "dark"}}

// visibleText is a script for the text of the page, without what its style hides.
const visibleText = `(function text(node) {
	if (node.nodeType === Node.TEXT_NODE) return node.data
	return node.checkVisibility({visibilityProperty: true, opacityProperty: true}) ? [...node.childNodes].map(text).join('') : ''
})(document.body)`

// crampedCells is a script for the texts of the cells that are cut off after a few characters.
const crampedCells = `[...document.querySelectorAll('th, td')].filter(x => x.checkVisibility() &&
	x.clientWidth < 50 && x.scrollWidth > x.clientWidth).map(x => x.textContent)`

// see keeps a picture of an address in each way, and wants these words on it.
func see(t *testing.T, ctx context.Context, state, url string, words ...string) {
	t.Helper()
	for _, l := range looks {
		scale := 1.0
		if l.width < 500 {
			scale = 2
		}
		do(t, ctx, chromedp.EmulateViewport(l.width, l.height, chromedp.EmulateScale(scale)), scheme(l.scheme),
			chromedp.Navigate(url))
		awaitUpdate(t, ctx)
		text := strings.Join(strings.Fields(eval[string](t, ctx, visibleText)), " ")
		for _, w := range words {
			if !strings.Contains(text, w) {
				t.Errorf("%s, %s: %q is not on the page:\n%.1500s", state, l.name, w, text)
			}
		}
		if eval[bool](t, ctx, `document.documentElement.scrollWidth > innerWidth`) {
			t.Errorf("%s, %s: the page is wider than the window", state, l.name)
		}
		if cells := eval[[]string](t, ctx, crampedCells); len(cells) > 0 {
			t.Errorf("%s, %s: these cells have no room: %q", state, l.name, cells)
		}
		shot(t, ctx, state+"-"+l.name)
	}
}

// scheme makes the browser one that prefers dark or light pages.
func scheme(name string) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}},
		})
		return err
	})
}

// get returns the body of an address.
func get(t *testing.T, url string) string {
	t.Helper()
	r, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// until waits until an address has a text.
func until(t *testing.T, url, text string) {
	t.Helper()
	testkit.Eventually(t, text, func() bool {
		time.Sleep(50 * time.Millisecond)
		return strings.Contains(get(t, url), text)
	})
}

func TestStates(t *testing.T) {
	t.Parallel()
	main, orders := newStage(t), newStage(t)
	url := open(t, operator("oncall"), map[string]*stage{"redis-main": main, "orders-db": orders})
	ctx := browser(t)
	until(t, url, "Nothing is held")
	see(t, ctx, "idle", url, "Nothing is held", "redis-main and orders-db are available",
		"pawl run --backend redis://redis-main hello -- sleep 60")
	quiet(main, orders)
	until(t, url, "21 held")
	see(t, ctx, "calm", url, "Nothing is stuck", "21 held, 1 waiting, the longest for", "elect/scheduler")
	odd(main, orders)
	h := stuck(main)
	until(t, url+"metrics", `pawl_store_stuck{store="redis-main"} 1`)
	see(t, ctx, "overview", url, "checkout:settle:eu is stuck, with 9 waiting", "Usually held for 1 s",
		"payments-api ×6, refunds ×2, pawl-run ×1", "Not yet. It is alive, renewed", "full, longest wait",
		"never expires",
		"not renewed, free in")
	lock := url + "lock?store=redis-main&name=checkout%3Asettle%3Aeu"
	see(t, ctx, "lock", lock, "is stuck, with 9 waiting", "holderbilling-worker pay-07", "Previous holders", "ended",
		fmt.Sprintf("pawl unlock --backend redis://redis-main --token %d checkout:settle:eu", h.Token))
	see(t, ctx, "break", strings.Replace(lock, "lock?", "break?", 1)+"&hold="+h.ID,
		"Force-release checkout:settle:eu in redis-main?", "payments-api on pay-01, pid 8090 is next in line", "both may write")
	orders.fail(errors.New("connect 10.0.0.21:5432: connection refused"))
	until(t, url, "unavailable")
	see(t, ctx, "store-down", url, "orders-db: unavailable since", "connection refused",
		"checkout:settle:eu is stuck", "orders-db unavailable")
}

// TestLive uses the page as people do, while it changes.
func TestLive(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	noTTL := func() time.Duration { return 0 } // No renewal sends its row again, so only the browser can count its age.
	main.enter(ask{name: "a", who: "api web-01 1", left: noTTL}, false)
	main.hold("b", "api web-01 1", 0)
	c := main.hold("c", "api web-01 1", 0)
	url := open(t, operator("ann"), map[string]*stage{"redis-main": main})
	until(t, url, "3 held")
	ctx := browser(t)
	is := func(what, script string) {
		t.Helper()
		await(t, ctx, what, script)
	}
	follows := func(what, script string) {
		t.Helper()
		soon(t, ctx, what, func() string { return script })
	}
	const names = `[...document.querySelectorAll('td.lock')].map(x => x.textContent).sort().join()`
	do(t, ctx, chromedp.Navigate(url), chromedp.KeyEvent("j"), chromedp.KeyEvent("j"))
	is("j j chooses the second row", `document.activeElement.textContent === 'b'`)
	eval[bool](t, ctx, `document.body.mark = true`)
	main.hold("aa", "api web-02 7", 0)
	main.wait("b", "late web-03 9", 0)
	until(t, url, "4 held, 1 waiting")
	follows("a new row comes", names+` === 'a,aa,b,c'`)
	follows("the second row shows who waits",
		`document.activeElement.closest('tr').querySelector('.waiting').textContent === '1'`)
	is("the row kept the focus, and the page was not loaded anew",
		`document.activeElement.textContent === 'b' && document.body.mark`)
	do(t, ctx, chromedp.KeyEvent("/"), chromedp.KeyEvent("web"))
	main.free(c)
	until(t, url, "3 held")
	follows("a row that went is gone", names+` === 'a,aa,b'`)
	is("what was typed stays", `document.activeElement.name === 'q' && document.activeElement.value.endsWith('web')`)
	const age = `parseInt(document.querySelector('#quiet .age time').textContent)`
	follows("time goes on", fmt.Sprint(age, ` > `, eval[int](t, ctx, age)))

	// To break a hold, from the list, by keyboard alone.
	do(t, ctx, chromedp.Navigate(url+"lock?store=redis-main&name=a"))
	do(t, ctx, chromedp.Navigate(eval[string](t, ctx, `document.querySelector('a[href^=break]').href`)))
	is("the first field has the focus", `document.activeElement.name === 'digits'`)
	do(t, ctx, chromedp.KeyEvent("nope\r"))
	is("wrong digits are refused", `document.querySelector('dialog').textContent.includes('Nothing was released')`)
	is("the field has the focus again", `document.activeElement.name === 'digits'`)
	do(t, ctx, chromedp.KeyEvent(eval[string](t, ctx, `document.querySelector('mark').textContent`)+"\r"))
	is("the lock is free",
		`!document.querySelector('dialog') && document.querySelector('h1').textContent === 'a is free'`)
	do(t, ctx, chromedp.KeyEvent("\u001b"))
	is("Esc leads back", `!!document.querySelector('.locks')`)
}

// TestScripts gives the page names that would be scripts, were they taken for HTML.
func TestScripts(t *testing.T) {
	t.Parallel()
	main := newStage(t)
	evil := []string{"<script>top.bad=1</script>", `"><img src=x onerror="top.bad=1">`,
		"</title><svg onload=top.bad=1>", "\u202etxt.exe", strings.Repeat("x", 4096), strings.Repeat("<b>y:", 800)}
	for _, name := range evil {
		main.enter(ask{name: name, who: name[:min(len(name), 200)]}, false)
	}
	url := open(t, nil, map[string]*stage{"redis-main": main})
	until(t, url, fmt.Sprint(len(evil), " held"))
	ctx := browser(t)
	titles := map[string]string{url: "pawl"}
	for _, name := range evil {
		titles[url+"lock?store=redis-main&name="+neturl.QueryEscape(name)] = strings.ReplaceAll(name, "\u202e", `\u202e`) + " · pawl"
	}
	for _, page := range slices.Sorted(maps.Keys(titles)) {
		do(t, ctx, chromedp.EmulateViewport(390, 844), chromedp.Navigate(page))
		awaitUpdate(t, ctx)
		// The content security policy would keep such elements from running, so look for the elements themselves.
		if eval[bool](t, ctx, `!!document.querySelector('script:not([src]), img, [onload], b b')`) {
			t.Errorf("%.100s: a name became a part of the page", page)
		}
		if title := eval[string](t, ctx, `document.title`); title != titles[page] {
			t.Errorf("%.100s: the title is %.100q", page, title)
		}
		if eval[bool](t, ctx, `document.documentElement.scrollWidth > innerWidth`) {
			t.Errorf("%.100s: the page is wider than the window", page)
		}
	}
	shot(t, ctx, "long-name")
}
