package page

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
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
		s.t.Fatalf("%s: %v", a.name, err)
	}
	if h.Token = g.Token; !wait {
		s.mu.Lock()
		s.alive = append(s.alive, h)
		s.mu.Unlock()
	}
	return h
}

func (s *stage) hold(name, who string, age time.Duration) driver.Hold {
	s.t.Helper()
	return s.enter(ask{name: name, who: who, age: age}, false)
}

func (s *stage) wait(name, who string, age time.Duration) {
	s.t.Helper()
	s.enter(ask{name: name, who: who, age: age}, true)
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

// open shows the stages.
func open(t testing.TB, o *admin.Options, stages map[string]*stage) string {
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
	srv := httptest.NewServer(page)
	t.Cleanup(srv.Close)
	t.Cleanup(page.Close)
	return srv.URL + "/"
}

// browser starts a browser for one test.
func browser(t testing.TB) context.Context {
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.DisableGPU)...)
	t.Cleanup(stop)
	ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(stop)
	return ctx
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

// shot keeps a picture of the page.
func shot(t testing.TB, ctx context.Context, name string) {
	t.Helper()
	png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil || len(png) < 5000 {
		t.Errorf("%s: a picture of %d bytes, %v", name, len(png), err)
	}
	if *shots != "" {
		if err := os.WriteFile(filepath.Join(*shots, name+".png"), png, 0o666); err != nil {
			t.Fatal(err)
		}
	}
}
