package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// shop is a page over one backend in memory, in fake time.
type shop struct {
	t       *testing.T
	backend *memlock.Driver // as the page has it
	locks   *pawl.Client    // takes them
	page    *Page
	log     bytes.Buffer
	cookie  atomic.Pointer[http.Cookie] // the latest that the page has set
}

func inShop(t *testing.T, f func(*shop)) {
	synctest.Test(t, func(t *testing.T) {
		s := &shop{t: t, backend: memlock.New()}
		s.locks = pawl.New(s.backend.Share())
		reader := pawl.New(s.backend)
		s.page = New(&Options{
			Breaker: func(r *http.Request) string { return r.Header.Get("User") },
			Hosts:   []string{"locks.example.com"},
			Logger:  slog.New(slog.NewTextHandler(&s.log, nil)),
		}, Store{Name: "main", Client: reader})
		time.Sleep(300 * time.Millisecond) // what happens in the instant of a look may be seen by it or by the next one
		f(s)
		s.page.Close()
		reader.Close()
		s.locks.Close()
	})
}

// request first lets the page finish what it reads in this instant. Otherwise chance would decide whether the response
// has all, some or none of that.
func (s *shop) request(method, target string, change func(*http.Request)) *httptest.ResponseRecorder {
	synctest.Wait()
	r := httptest.NewRequest(method, target, nil)
	r.Host = "localhost:7295"
	if c := s.cookie.Load(); c != nil {
		r.AddCookie(c)
	}
	if change != nil {
		change(r)
	}
	w := httptest.NewRecorder()
	s.page.ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		s.cookie.Store(c)
	}
	return w
}

func (s *shop) get(target string) string {
	s.t.Helper()
	w := s.request("GET", target, nil)
	if w.Code != http.StatusOK {
		s.t.Fatalf("%s: %d %s", target, w.Code, w.Body)
	}
	return w.Body.String()
}

// words are those of a page, without its tags.
func words(page string) string {
	var b strings.Builder
	for piece := range strings.SplitSeq(page, "<") {
		_, text, _ := strings.Cut(piece, ">")
		b.WriteString(text)
	}
	return strings.Join(strings.Fields(html.UnescapeString(b.String())), " ")
}

func (s *shop) wants(target string, all ...string) {
	s.t.Helper()
	text := words(s.get(target))
	for _, w := range all {
		if !strings.Contains(text, w) {
			s.t.Errorf("%s: %q is missing in: %s", target, w, text)
		}
	}
}

// wantsFree opens the page of a lock that is free, which takes a read of the backend.
func (s *shop) wantsFree(name string, all ...string) {
	s.t.Helper()
	s.get("/lock?store=main&name=" + name)
	time.Sleep(2 * time.Second)
	s.wants("/lock?store=main&name="+name, append(all, name+" is free")...)
}

func (s *shop) lock(name string) *pawl.Lease {
	s.t.Helper()
	l, err := s.locks.Mutex(name).Lock(context.Background())
	if err != nil {
		s.t.Fatal(err)
	}
	return l
}

func TestSaysWhatIsStuck(t *testing.T) {
	inShop(t, func(s *shop) {
		time.Sleep(3 * time.Second)
		s.wants("/", "Nothing is held", "main is available")
		for range 4 {
			l := s.lock("settle:eu")
			time.Sleep(12 * time.Second)
			l.Unlock()
			time.Sleep(5 * time.Second)
		}
		l := s.lock("settle:eu")
		time.Sleep(3 * time.Minute)
		s.wants("/", "Nothing is stuck", "1 held, nobody waits") // merely old
		other := pawl.New(s.backend.Share())
		go other.Mutex("settle:eu").Lock(context.Background())
		time.Sleep(5 * time.Second)
		s.wants("/", "settle:eu is stuck, with 1 waiting", "Since3 min, from", "Usually held for 12 s",
			"Not yet. It is alive, renewed", "Longest wait: 5 s", "usually held 12 s",
			"Check whether it waits for something else, such as a database row. If not, stop pid")
		s.wants("/lock?store=main&name=settle:eu", "is stuck, with 1 waiting", "earlier3 holds", "12 sended",
			"pawl unlock --token "+fmt.Sprint(l.Token())+" settle:eu")
		other.Close()
		l.Unlock()
		time.Sleep(3 * time.Second)
		s.wantsFree("settle:eu")
	})
}

func TestSeesAHolderThatMissesARenewal(t *testing.T) {
	inShop(t, func(s *shop) {
		lost, err := s.locks.With(pawl.Options{TTL: 30 * time.Second, NoKeepalive: true}).Mutex("lost").Lock(
			context.Background())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(8 * time.Second)
		s.wants("/lock?store=main&name=lost", "Its next renewal is due within")
		time.Sleep(6 * time.Second) // it should have renewed after ten
		s.wants("/", "not renewed, free in 16 s")
		if m := s.get("/metrics"); !strings.Contains(m, `pawl_store_unrenewed{store="main"} 1`) {
			t.Errorf("the metrics do not tell: %s", m)
		}
		s.wants("/lock?store=main&name=lost", "No need. It is no longer renewed, and expires in 16 s")
		time.Sleep(20 * time.Second)
		s.wantsFree("lost", "expired")
		lost.Unlock()
	})
}

func TestPollingIsBounded(t *testing.T) {
	inShop(t, func(s *shop) {
		const n = 10_000
		many := s.locks.With(pawl.Options{TTL: time.Hour})
		for i := range n {
			if _, err := many.Mutex(fmt.Sprintf("order:%d", i)).Lock(context.Background()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		s.wants("/?from=50", "Nothing is stuck", fmt.Sprint(n, " held"), "51 to 100 of 10000")
		lists, reader := s.backend.Calls("List"), s.backend.Calls("Inspect")
		const minutes = 3
		for range minutes {
			for i := range 10 {
				for browser := range 5 {
					s.get(fmt.Sprint("/?from=", 50*(i+10*browser)))
				}
				time.Sleep(time.Second)
			}
			time.Sleep(50 * time.Second)
		}
		if got := s.backend.Calls("List") - lists; got > minutes {
			t.Errorf("all names were listed %d times in %d minutes", got, minutes)
		}
		if got := s.backend.Calls("Inspect") - reader; got > minutes*60*101 {
			t.Errorf("%d names were looked at in %d minutes: more than a hundred a second", got, minutes)
		}
		if size := len(s.get("/")); size > 100<<10 {
			t.Errorf("a page has %d bytes", size)
		}
	})
}

func TestRefusesOtherSites(t *testing.T) {
	inShop(t, func(s *shop) {
		for host, want := range map[string]int{
			"localhost:7295": 200, "127.0.0.1:7295": 200, "[::1]:7295": 200, "192.168.1.7": 200,
			"locks.example.com": 200, "Locks.Example.com:443": 200, "evil.example": 421, "evil.example:7295": 421,
			"127.0.0.1.evil.example": 421, "": 421, "localhost.evil.example": 421,
		} {
			w := s.request("GET", "/locks.json", func(r *http.Request) { r.Host = host })
			if w.Code != want {
				t.Errorf("called %q the page answers %d, want %d", host, w.Code, want)
			}
		}
		h := s.request("GET", "/", nil).Header()
		for _, want := range []string{"default-src 'none'", "frame-ancestors 'none'", "base-uri 'none'",
			"form-action 'self'"} {
			if !strings.Contains(h.Get("Content-Security-Policy"), want) ||
				strings.Contains(h.Get("Content-Security-Policy"), "unsafe") {
				t.Errorf("the policy is %q", h.Get("Content-Security-Policy"))
			}
		}
		for name, value := range map[string]string{"Sec-Fetch-Site": "cross-site", "Origin": "https://evil.example"} {
			w := s.request("POST", "/break", func(r *http.Request) {
				r.Header.Set(name, value)
				r.Header.Set("User", "ann")
			})
			if w.Code != http.StatusForbidden || strings.Contains(w.Body.String(), "store") {
				t.Errorf("a form of another site (%s) is answered %d %s", name, w.Code, w.Body)
			}
		}
	})
}

func TestForceReleasesExactlyOneHold(t *testing.T) {
	inShop(t, func(s *shop) {
		pool := s.locks.Semaphore("pool", 3)
		var leases []*pawl.Lease
		for range 2 {
			l, err := pool.Lock(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			leases = append(leases, l)
		}
		time.Sleep(3 * time.Second)
		info, err := s.locks.Inspect(context.Background(), "pool")
		if err != nil {
			t.Fatal(err)
		}
		hold, token := info.Holders[0].ID, fmt.Sprint(info.Holders[0].Token)
		send := func(user, digits string) *httptest.ResponseRecorder {
			form := url.Values{"store": {"main"}, "name": {"pool"}, "hold": {hold}, "digits": {digits},
				"reason": {"stuck\nsince noon"}}
			r := httptest.NewRequest("POST", "http://localhost/break", strings.NewReader(form.Encode()))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			r.Header.Set("Sec-Fetch-Site", "same-origin")
			r.Header.Set("User", user)
			w := httptest.NewRecorder()
			s.page.ServeHTTP(w, r)
			return w
		}
		right := token[len(token)-4:]
		held := func(want int) {
			t.Helper()
			if i, err := s.locks.Inspect(context.Background(), "pool"); err != nil || len(i.Holders) != want {
				t.Errorf("%d holds are left, %v; want %d", len(i.Holders), err, want)
			}
		}
		if w := send("", right); w.Code != http.StatusForbidden {
			t.Errorf("without a login the status is %d", w.Code)
		}
		for _, wrong := range []string{"", "0", right[1:], "x" + right, strings.Repeat("9", 5000)} {
			if w := send("ann", wrong); w.Code != http.StatusUnprocessableEntity ||
				!strings.Contains(w.Body.String(), "Nothing was released") {
				t.Errorf("digits %.9q: the status is %d", wrong, w.Code)
			}
		}
		if held(2); s.log.Len() > 0 {
			t.Errorf("logged: %s", &s.log)
		}
		if w := send("ann", right); w.Code != http.StatusSeeOther {
			t.Errorf("the status is %d %s", w.Code, w.Body)
		}
		held(1)
		for _, want := range []string{"name=pool", "by=ann", `reason="stuck\nsince noon"`, "token=" + token} {
			if !strings.Contains(s.log.String(), want) {
				t.Errorf("%s is not logged: %s", want, &s.log)
			}
		}
		time.Sleep(3 * time.Second)
		s.wants("/lock?store=main&name=pool", "force-released by ann")
		send("ann", right) // the same form once more: it is over
		held(1)
		for _, l := range leases {
			l.Unlock()
		}
	})
}

func TestTrustsNoName(t *testing.T) {
	inShop(t, func(s *shop) {
		nasty := []string{"<script>alert(1)</script>", `"><img src=x onerror=alert(1)>`, "a\x00b\x1b[2J",
			"\u202egnp.exe", "\xff\xfe", "</title><script>x</script>", "line\r\ndata: <b id=answer>",
			"javascript:alert(1)", strings.Repeat("<b>", 1365), strings.Repeat("long", 1024), "{{.}}", "$(reboot)",
			"it's"}
		evil := s.locks.With(pawl.Options{Holder: "<script>who</script>", Note: "<script>note</script>"})
		for _, name := range nasty {
			if _, err := evil.Mutex(name).Lock(context.Background()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		pages := []string{s.get("/"), s.get("/?q=%3Cscript%3E&in=%3Cb%3E"), s.get("/?in=%3Cscript%3E")}
		for _, name := range nasty {
			pages = append(pages, s.get("/lock?"+url.Values{"store": {"main"}, "name": {name}}.Encode()))
		}
		pages = append(pages, stream(s, "/live?x=%3Cscript%3E"))
		for i, page := range pages {
			for _, bad := range []string{"<script>", "<img", "onerror=alert(1)>", "\x00", "\x1b", "\u202e",
				"</title><s", "<b>gnp"} {
				if strings.Contains(page, bad) {
					t.Errorf("page %d has %q", i, bad)
				}
			}
		}
		for line := range strings.SplitSeq(strings.TrimSpace(pages[len(pages)-1]), "\n") {
			if line != "" && !strings.HasPrefix(line, "data: ") {
				t.Errorf("the stream has the line %.80q", line)
			}
		}
		s.wants("/lock?store=main&name=%24(reboot)", "'$(reboot)'")
		s.wants("/lock?store=main&name=it%27s", `'it'\''s'`)
		var a listJSON
		if err := json.Unmarshal([]byte(s.get("/locks.json")), &a); err != nil || a.Total != len(nasty) {
			t.Errorf("%d locks in JSON, %v", a.Total, err)
		}
	})
}

// stream reads some seconds of updates.
func stream(s *shop, target string) string {
	ctx, stop := context.WithTimeout(context.Background(), 3500*time.Millisecond)
	defer stop()
	return s.request("GET", target, func(r *http.Request) { *r = *r.WithContext(ctx) }).Body.String()
}

func TestStreamSendsOnlyChanges(t *testing.T) {
	inShop(t, func(s *shop) {
		l := s.lock("a")
		s.lock("b")
		time.Sleep(3 * time.Second)
		events := strings.Split(strings.TrimSpace(stream(s, "/live")), "\n\n")
		if len(events) < 4 || !strings.Contains(events[0], `id="answer"`) ||
			!strings.Contains(events[1], `id="quiet"`) {
			t.Fatalf("the stream begins with %q", events)
		}
		for _, e := range events[2:] { // only time goes on
			if !strings.Contains(e, `id="fresh"`) || strings.Contains(e, "<tr") || strings.Contains(e, "<tbody") {
				t.Errorf("told again: %s", e)
			}
		}
		time.AfterFunc(1500*time.Millisecond, func() { l.Unlock() })
		if text := stream(s, "/live"); strings.Count(text, `id="quiet"`) != 2 {
			t.Errorf("a lock that went was not told once: %s", text)
		}
	})
}

func TestBackendFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		good, bad := memlock.New(), memlock.New()
		a, b := pawl.New(good), pawl.New(bad)
		s := &shop{t: t}
		clients := []*pawl.Client{pawl.New(good.Share()), pawl.New(bad.Share())}
		for _, c := range clients {
			if _, err := c.With(pawl.Options{TTL: time.Hour}).Mutex("here").Lock(context.Background()); err != nil {
				t.Fatal(err)
			}
		}
		s.page = New(nil, Store{Name: "good", Client: a}, Store{Name: "bad", Client: b})
		time.Sleep(3 * time.Second)
		bad.Break(errors.New("the disk <is> full"))
		time.Sleep(3 * time.Second)
		s.wants("/", "bad: unavailable since", "the disk <is> full", "bad unavailable", "Nothing is stuck in good",
			"Rows in italics")
		for _, want := range []string{`pawl_store_up{store="good"} 1`, `pawl_store_up{store="bad"} 0`,
			`pawl_store_locks{store="good"} 1`} {
			if !strings.Contains(s.get("/metrics"), want+"\n") {
				t.Errorf("%s is not in %s", want, s.get("/metrics"))
			}
		}
		s.get("/readyz")
		good.Break(errors.New("gone"))
		time.Sleep(3 * time.Second)
		if w := s.request("GET", "/readyz", nil); w.Code != http.StatusServiceUnavailable {
			t.Errorf("with no backend that answers: %d", w.Code)
		}
		s.get("/healthz")
		good.Break(nil)
		bad.Break(nil)
		time.Sleep(6 * time.Second)
		s.wants("/", "Nothing is stuck", "2 held")
		if w := s.request("GET", "/break?store=good&name=here&hold=x", nil); w.Code != http.StatusForbidden {
			t.Errorf("a page that only reads answers %d to a force-release request", w.Code)
		}
		s.page.Close()
		for _, c := range append(clients, a, b) {
			c.Close()
		}
	})
}

// hung is a backend that takes every question and answers none.
type hung struct{ *memlock.Driver }

func (hung) Inspect(ctx context.Context, _ string) (driver.Record, error) {
	<-ctx.Done()
	return driver.Record{}, ctx.Err()
}

func (h hung) List(ctx context.Context, _ string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) { yield(h.Inspect(ctx, "")) }
}

func TestBackendHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		good, bad := pawl.New(memlock.New()), pawl.New(hung{memlock.New()})
		s := &shop{t: t, page: New(nil, Store{Name: "bad", Client: bad})}
		s.wants("/", "Connecting to the backends") // at once, whatever the backends do
		s.page.Close()
		s.page = New(nil, Store{Name: "good", Client: good}, Store{Name: "bad", Client: bad})
		l, err := good.Mutex("here").Lock(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		s.wants("/", "bad: unavailable", "no response within 5 s", "Nothing is stuck in good", "1 held")
		s.wants("/lock?store=bad&name=x", "bad cannot be read, so the state of x is not known")
		l.Unlock()
		before := time.Now()
		s.page.Close()
		if took := time.Since(before); took > time.Second {
			t.Errorf("Close took %v", took)
		}
		good.Close()
		bad.Close()
	})
}
