package page

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

var shots = flag.String("shots", "", "keep the screenshots in this directory")

// stage is a backend in memory whose holds can be older than the test.
type stage struct {
	*memlock.Driver
	t testing.TB

	mu    sync.Mutex
	n     int
	older map[string]time.Duration // by ID
	left  map[string]func() time.Duration
	alive []driver.Hold
	down  error
}

func newStage(t testing.TB) *stage {
	s := &stage{Driver: memlock.New(), t: t, older: map[string]time.Duration{}, left: map[string]func() time.Duration{}}
	ctx, stop := context.WithCancel(context.Background())
	t.Cleanup(stop)
	go func() { // the holders renew
		for ctx.Err() == nil {
			time.Sleep(1500 * time.Millisecond)
			s.mu.Lock()
			hs := append([]driver.Hold(nil), s.alive...)
			s.mu.Unlock()
			s.Renew(ctx, hs)
		}
	}()
	return s
}

// who is a holder in few words: "billing-worker pay-07 8123 settle October".
func who(text string) (h driver.Holder) {
	w := strings.SplitN(text, " ", 4)
	h.Label = w[0]
	if len(w) > 2 {
		h.Host = w[1]
		fmt.Sscan(w[2], &h.PID)
	}
	if len(w) > 3 {
		h.Note = w[3]
	}
	return h
}

type ask struct {
	name, who string
	kind      driver.Kind
	limit     int
	age       time.Duration
	left      func() time.Duration
}

// enter asks for a hold, or waits for it.
func (s *stage) enter(a ask, wait bool) driver.Hold {
	s.t.Helper()
	h, _ := s.request(a, wait)
	return h
}

func (s *stage) request(a ask, wait bool) (driver.Hold, driver.Place) {
	s.t.Helper()
	s.mu.Lock()
	s.n++
	id := fmt.Sprintf("7f0c2a51-9d3e-4b7a-8c15-e2640b9f%04d:%d", s.n, s.n)
	s.older[id], s.left[id] = a.age, a.left
	s.mu.Unlock()
	h := driver.Hold{Kind: max(a.kind, driver.Exclusive), Name: a.name, ID: id, Permits: 1, TTL: 30 * time.Second}
	if wait {
		h.TTL = time.Hour // it does not come back to ask again
	}
	r := driver.Request{Hold: h, Limit: a.limit, Wait: wait, Who: who(a.who), Notify: func(driver.Signal) {}}
	p, err := s.Enter(context.Background(), r)
	if err != nil {
		s.t.Fatal(err)
	}
	g, err := p.Try(context.Background(), 1)
	if wait != errors.Is(err, driver.ErrHeld) {
		s.t.Fatalf("%s%s: %v", testkit.ViolationIf(wait && err == nil), a.name, err)
	}
	if h.Token = g.Token; !wait {
		s.mu.Lock()
		s.alive = append(s.alive, h)
		s.mu.Unlock()
	}
	return h, p
}

func (s *stage) hold(name, who string, age time.Duration) driver.Hold {
	s.t.Helper()
	return s.enter(ask{name: name, who: who, age: age}, false)
}

func (s *stage) wait(name, who string, age time.Duration) (leave func()) {
	s.t.Helper()
	_, place := s.request(ask{name: name, who: who, age: age}, true)
	return func() {
		if err := place.Leave(context.Background()); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *stage) free(h driver.Hold) {
	if err := s.Release(context.Background(), h, driver.End{}); err != nil {
		s.t.Fatal(err)
	}
}

func (s *stage) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = err
}

func (s *stage) aged(r driver.Record, err error) (driver.Record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down != nil {
		return driver.Record{}, s.down
	}
	for i := range r.Holds {
		h := &r.Holds[i]
		h.Since = h.Since.Add(-s.older[h.ID])
		if left := s.left[h.ID]; left != nil {
			h.Remaining = left()
		}
	}
	for i := range r.Line {
		r.Line[i].Since = r.Line[i].Since.Add(-s.older[r.Line[i].ID])
	}
	return r, err
}

func (s *stage) Inspect(ctx context.Context, name string) (driver.Record, error) {
	return s.aged(s.Driver.Inspect(ctx, name))
}

func (s *stage) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		for r, err := range s.Driver.List(ctx, prefix) {
			if r, err = s.aged(r, err); !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// open shows the stages, and returns the URL of the page.
func open(t testing.TB, o *admin.Options, stages map[string]*stage) string {
	return serve(t, newPage(t, o, stages))
}

// operator returns the options of a page on which the named user may act.
func operator(name string) *admin.Options {
	return &admin.Options{Breaker: func(*http.Request) string { return name }, Logger: slog.New(slog.DiscardHandler)}
}

func newPage(t testing.TB, o *admin.Options, stages map[string]*stage) *admin.Page {
	var all []admin.Store
	for _, name := range []string{"redis-main", "orders-db"} {
		if s := stages[name]; s != nil {
			client := pawl.New(s)
			t.Cleanup(func() { client.Close() })
			all = append(all, admin.Store{Name: name, Client: client, URL: "redis://" + name})
		}
	}
	page := admin.New(o, all...)
	t.Cleanup(page.Close)
	return page
}

// serve returns the URL of a new server. A browser opens at most six streams to one.
func serve(t testing.TB, handler http.Handler) string {
	srv := httptest.NewUnstartedServer(handler)
	srv.Config.BaseContext = func(net.Listener) context.Context { return t.Context() } // ends the streams
	srv.Start()
	t.Cleanup(srv.Close)
	return srv.URL + "/"
}

// browser starts a browser for one test, and returns its first window. It can reach only loopback.
func browser(t testing.TB) context.Context {
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.WindowSize(1280, 900),
		chromedp.WSURLReadTimeout(testkit.Timeout), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	t.Cleanup(stop)
	return window(t, ctx, "about:blank")
}

// window opens a URL in a new window of a browser. An exception in its script fails the test.
func window(t testing.TB, browser context.Context, url string) context.Context {
	t.Helper()
	var thrown atomic.Pointer[runtime.ExceptionDetails]
	ctx, stop := chromedp.NewContext(browser, chromedp.WithListener(func(event any) {
		if e, ok := event.(*runtime.EventExceptionThrown); ok {
			thrown.CompareAndSwap(nil, e.ExceptionDetails)
		}
	}))
	t.Cleanup(func() {
		stop()
		if e := thrown.Load(); e != nil {
			t.Errorf("the script has thrown in line %d: %s", e.LineNumber+1, e.Exception.Description)
		}
	})
	do(t, ctx, chromedp.Navigate(url))
	return ctx
}

// await waits until a condition is true in the page.
func await(t testing.TB, ctx context.Context, what, condition string) {
	t.Helper()
	testkit.Eventually(t, what, func() bool {
		time.Sleep(50 * time.Millisecond)
		// There is no page during a navigation, and a page ignores keys until its script has run.
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool](`document.readyState === 'complete' && (`+condition+`)`))
		return ok && err == nil
	})
}

// awaitText waits until an element shows a text.
func awaitText(t testing.TB, ctx context.Context, selector, text string) {
	t.Helper()
	await(t, ctx, selector+" shows "+text, fmt.Sprintf(`document.querySelector(%q).innerText.includes(%q)`, selector, text))
}

// lastUpdate is a script for the server's time of the update that the page shows.
const lastUpdate = `document.querySelector('#fresh time').dataset.now`

// awaitUpdate waits until the page has shown another update.
func awaitUpdate(t testing.TB, ctx context.Context) {
	t.Helper()
	await(t, ctx, "an update arrives", lastUpdate+` > `+eval[string](t, ctx, lastUpdate))
}

// soon fails the test unless a script returns true within a few updates, and reports what it returns instead. A timeout
// would have to be so long that a later change could hide the fault, as when a waiter becomes a warning.
func soon(t testing.TB, ctx context.Context, what string, script func() string) {
	t.Helper()
	const maxUpdates = 8
	for updates := 0; ; updates++ {
		result := eval[any](t, ctx, script())
		if result == true {
			return
		}
		if updates == maxUpdates {
			t.Fatalf("not within %d updates: %s: %v", maxUpdates, what, result)
		}
		awaitUpdate(t, ctx)
	}
}

func do(t testing.TB, ctx context.Context, actions ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(ctx, actions...); err != nil {
		t.Fatal(err)
	}
}

// eval runs a script in the page.
func eval[T any](t testing.TB, ctx context.Context, script string) T {
	t.Helper()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](script))
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return v
}

// shot keeps a picture of the page, if -shots asks for that.
func shot(t testing.TB, ctx context.Context, name string) {
	t.Helper()
	if *shots == "" {
		return
	}
	png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(*shots, name+".png"), png, 0o666); err != nil {
		t.Fatal(err)
	}
}
