package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"iter"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/memlock"
)

func asAnn(r *http.Request) { r.Header.Set("User", "ann") }

// With many names, each is read only now and then. Its renewal must be judged as of that read.
func TestHealthyLocksAreNotReportedAsUnrenewed(t *testing.T) {
	for ttl, n := range map[time.Duration]int{30 * time.Second: 1000, 1600 * time.Millisecond: 5} {
		inShop(t, func(s *shop) {
			for i := range n {
				l, err := s.locks.With(pawl.Options{TTL: ttl}).Mutex(fmt.Sprint("shard:", i)).Lock(s.t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer l.Unlock()
			}
			for range 60 {
				time.Sleep(time.Second)
				if m := s.get("/metrics"); !strings.Contains(m, `pawl_store_unrenewed{store="main"} 0`) {
					t.Errorf("TTL %v: %s", ttl, regexp.MustCompile(`pawl_store_unrenewed{.*`).FindString(m))
					return
				}
			}
		})
	}
}

func TestControlCharactersAreEscapedEverywhere(t *testing.T) {
	inShop(t, func(s *shop) {
		const name = "a\u009b2J\u202e\u2066\x7f\U000e0041\r\n:b"
		l, err := s.locks.With(pawl.Options{Holder: name, Note: name}).Mutex(name).Lock(s.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		info, _ := s.locks.Inspect(s.t.Context(), name)
		q := url.Values{"store": {"main"}, "name": {name}, "hold": {info.Holders[0].ID}}.Encode()
		echo := url.Values{"q": {name}, "in": {name}, "store": {name}}.Encode()
		check := func(target string) string {
			body := s.request("GET", target, asAnn).Body.String()
			if i := strings.IndexFunc(body, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }); i >= 0 {
				t.Errorf("%s has a raw control character: %q", target, body[max(0, i-40):i+4])
			}
			return body
		}
		for _, target := range []string{"/", "/?" + echo, "/lock?" + q, "/metrics"} {
			check(target)
		}
		var got listJSON
		if err := json.Unmarshal([]byte(check("/locks.json")), &got); err != nil || got.Locks[0].Name != name {
			t.Errorf("the JSON does not decode to the name: %+v, %v", got, err)
		}
		// The form still addresses that very lock.
		action := regexp.MustCompile(`action="(break[^"]*)"`).FindStringSubmatch(check("/break?" + q))[1]
		token := fmt.Sprint(l.Token())
		s.request("POST", "/"+html.UnescapeString(action), func(r *http.Request) {
			asAnn(r)
			r.PostForm = url.Values{"digits": {token[len(token)-4:]}}
		})
		if info, _ := s.locks.Inspect(s.t.Context(), name); len(info.Holders) != 0 {
			t.Error("the form did not release the lock")
		}
		s.backend.Break(fmt.Errorf("ERR %s", name))
		time.Sleep(3 * time.Second)
		check("/")
		check("/locks.json")
	})
}

func TestOversizedRequestsAreRefusedBriefly(t *testing.T) {
	inShop(t, func(s *shop) {
		long := strings.Repeat("x", driver.MaxName+1)
		for _, route := range []string{"/", "/lock", "/live", "/locks.json", "/break"} {
			for _, query := range []string{"q=" + long, "in=" + long, "store=main&name=" + long, "store=" + long,
				strings.Repeat("a=b&", 20_000)} {
				ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
				w := s.request("GET", route+"?"+query, func(r *http.Request) { *r = *r.WithContext(ctx); asAnn(r) })
				cancel()
				if w.Code != http.StatusRequestURITooLong || w.Body.Len() > 200 {
					t.Errorf("%s?%.20s: status %d with %d bytes", route, query, w.Code, w.Body.Len())
				}
			}
		}
		if w := s.request("GET", "/", func(r *http.Request) { r.Host = long }); w.Body.Len() > 400 {
			t.Errorf("a long host name gets %d bytes", w.Body.Len())
		}
		s.get("/lock?store=main&name=" + strings.Repeat("%ff", driver.MaxName))
	})
}

func TestAccessDenied(t *testing.T) {
	inShop(t, func(s *shop) {
		s.backend.Break(fmt.Errorf("WRONGPASS: %w", pawl.ErrDenied))
		time.Sleep(3 * time.Second)
		s.wants("/", "main: access denied", "WRONGPASS", "Check the user name, password")
	})
}

// partlyReadable is a backend with an entry that the page may not read.
type partlyReadable struct{ *memlock.Driver }

func (d partlyReadable) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		for r, err := range d.Driver.List(ctx, prefix) {
			if !yield(r, err) {
				return
			}
		}
		yield(driver.Record{}, driverkit.Incomplete(driver.ErrDenied))
	}
}

func TestUnreadableLocksAreReportedBesideTheOthers(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.lock("orders").Unlock()
		reader := pawl.New(partlyReadable{s.backend.Share()})
		defer reader.Close()
		s.page.Close()
		s.page = New(nil, Store{Name: "main", Client: reader})
		time.Sleep(5 * time.Second)
		s.wants("/", "main: some locks cannot be read", "orders", "1 held")
	})
}

func TestMinimumHoldIsExplained(t *testing.T) {
	inShop(t, func(s *shop) {
		l, err := s.locks.With(pawl.Options{MinHold: 10 * time.Minute}).Mutex("nightly").Lock(s.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		l.Unlock()
		time.Sleep(6 * time.Minute)
		s.wants("/", "minimum hold, free in 4 min")
		s.wants("/lock?store=main&name=nightly", "nightly is in its minimum hold", "Its holder has finished")
		if page := words(s.get("/lock?store=main&name=nightly")); strings.Contains(page, "not renewed") ||
			strings.Contains(page, "kept/") {
			t.Errorf("the page says: %s", page)
		}
	})
}

func TestCommandsNameTheBackend(t *testing.T) {
	inShop(t, func(s *shop) {
		s.page.Close()
		s.page = New(nil, Store{Name: "main", Client: s.locks, Prefix: "my app:",
			URL: "redis://ann:hunter2@db:6379?layout=redisson"})
		const flags = "--backend 'redis://ann@db:6379?layout=redisson' --prefix 'my app:'"
		time.Sleep(3 * time.Second)
		s.wants("/", "pawl run "+flags+" hello")
		l := s.lock("-x")
		time.Sleep(3 * time.Second)
		s.wants("/lock?store=main&name=-x", fmt.Sprintf("pawl unlock %s --token %d -- '-x'", flags, l.Token()))
	})
}

func TestMetricsPassPromtool(t *testing.T) {
	var metrics string
	inShop(t, func(s *shop) { metrics = s.get("/metrics") })
	cmd := exec.Command("promtool", "check", "metrics")
	cmd.Stdin = strings.NewReader(metrics)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool (Debian's package prometheus): %v\n%s", err, out)
	}
}

// slowStart is a backend whose first listings include the time to connect.
type slowStart struct {
	*memlock.Driver
	ready time.Time
}

func (d slowStart) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	time.Sleep(time.Until(d.ready))
	return d.Driver.List(ctx, prefix)
}

func (d slowStart) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	time.Sleep(time.Until(d.ready))
	return d.Driver.ListResults(ctx, prefix)
}

func TestOneSlowListingDoesNotDelayTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &shop{t: t, backend: memlock.New()}
		reader := pawl.New(slowStart{s.backend, time.Now().Add(time.Second)})
		defer reader.Close()
		s.page = New(nil, Store{Name: "main", Client: reader})
		defer s.page.Close()
		time.Sleep(2 * time.Second)
		defer s.hourly("report", working(time.Minute))()
		time.Sleep(3 * time.Second)
		s.wants("/", "2 held", "reportrunning")
	})
}

func TestTellsBackendsApart(t *testing.T) {
	inShop(t, func(s *shop) {
		s.page.Close()
		s.page = New(nil, Store{Name: "eu", Client: s.locks}, Store{Name: "us", Client: s.locks})
		defer s.hourly("cleanup", working(time.Hour))()
		s.lock("stock")
		defer s.replica(func(ctx context.Context, c *pawl.Client) { c.Mutex("stock").Do(ctx, working(0)) })()
		time.Sleep(3 * time.Minute)
		s.wants("/", "stock is stuck, with 1 waitingBackendeu", "Also stuck: stock in us")
		if page := s.get("/"); strings.Contains(page, "in=cleanup") {
			t.Errorf("a part of a tick's time is offered as a prefix: %s", words(page))
		}
	})
}

func TestShortHoldsAreUnderASecond(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.replica(func(ctx context.Context, c *pawl.Client) {
			for ctx.Err() == nil {
				c.Mutex("stock").Do(ctx, working(23*time.Millisecond))
			}
		})()
		time.Sleep(10 * time.Second)
		s.wants("/lock?store=main&name=stock", "Usually held for under 1 s", "under 1 sended")
	})
}
