package idempotency

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// Replicas of different releases must find and understand each other's records.
func TestStoredFormat(t *testing.T) {
	const (
		name = "idempotency:cffacda8a55f2a1f793fad406afcf2c82e0814223a74d5c4"
		want = `{"fingerprint":"cd3c5b98e22e60514be4f6136dc2f8298a9544522de16c91c4a5656cd1dcbaa6",` +
			`"status":201,"header":{"Location":["LzE="]},"body":"Y2hhcmdlIDE="}`
	)
	inFakeTime(t, "has no user, key, request or cookie", func(t *testing.T, s *service) {
		s.handle = func(w http.ResponseWriter, r *http.Request, run int) {
			w.Header().Set("Location", "/1")
			w.Header().Set("Set-Cookie", "session=secret")
			charge(w, r, run)
		}
		h := s.replica()
		s.want(h, post(), "201 charge 1")
		missing := func(context.Context) (json.RawMessage, error) { return nil, fmt.Errorf("no record") }
		got, err := pawl.Once(t.Context(), h.locks, name, time.Hour, missing)
		if err != nil || string(got) != want {
			t.Errorf("stored %s, %v\nwant   %s", got, err, want)
		}
	})
	inFakeTime(t, "of an upload after a redirect", func(t *testing.T, s *service) {
		const want = `{"fingerprint":"4692faa853ded84e4a3c523e6bf7cc434af191148cfce43df33ceafc6738112e",` +
			`"multipart":"e13bbeb65c6e712f74ac8093fb303dc71b4a495dd654f752498ce71f23b8b1c5",` +
			`"status":201,"body":"Y2hhcmdlIDI="}`
		s.handle = firstRun(http.RedirectHandler("/", http.StatusTemporaryRedirect).ServeHTTP)
		h := s.replica()
		s.want(h, upload("/old", "A", "n=1"), "307")
		s.want(h, upload("/", "A", "n=1"), "201 charge 2")
		info, err := h.locks.Inspect(t.Context(), name+":1")
		if err != nil || info.Result == nil {
			t.Fatalf("no record: %v", err)
		}
		if got := string(info.Result.Value); got != want {
			t.Errorf("stored %s\nwant   %s", got, want)
		}
	})
}

func TestHeaders(t *testing.T) {
	inFakeTime(t, "of the handler are replayed, and those of outer middleware are new", func(t *testing.T, s *service) {
		s.handle = func(w http.ResponseWriter, _ *http.Request, _ int) {
			h := w.Header()
			h.Set("Seen", h.Get("Request-Id"))
			h.Add("Vary", "Accept")
			h.Del("Cache-Control")
			h.Set("Latin1", "caf\xe9")
			h["Date"] = nil // net/http then sends none
			h.Add("Set-Cookie", "inner=1")
			h["set-cookie"] = []string{"lower=1"}
			w.WriteHeader(http.StatusCreated)
			h.Set("Late", "has no effect")
		}
		requests := 0
		h := behind(s.replica(), func(w http.ResponseWriter, _ *http.Request) {
			requests++
			w.Header().Set("Request-Id", fmt.Sprint(requests))
			w.Header().Set("Set-Cookie", fmt.Sprint("outer=", requests))
			w.Header().Set("Vary", "Origin")
			w.Header().Set("Cache-Control", "no-store")
		})
		want := http.Header{"Request-Id": {"1"}, "Seen": {"1"}, "Vary": {"Origin", "Accept"}, "Latin1": {"caf\xe9"},
			"Date": {}, "Set-Cookie": {"outer=1", "inner=1"}, "set-cookie": {"lower=1"}}
		if got := s.want(h, post(), "201").Header(); !reflect.DeepEqual(got, want) {
			t.Errorf("the response has %q, want %q", got, want)
		}
		want.Set("Request-Id", "2")
		want.Set("Set-Cookie", "outer=2")
		want.Set("Idempotent-Replayed", "true")
		delete(want, "set-cookie")
		if got := s.want(h, post(), "replay 201").Header(); !reflect.DeepEqual(got, want) {
			t.Errorf("the replay has %q, want %q", got, want)
		}
		synctest.Wait() // the client logs in the background
		if log := s.log.String(); log != "" {
			t.Errorf("a request and its replay log %s", log)
		}
	})
}

// limited is a backend that stores results of at most so many bytes.
type limited struct {
	driver.Driver
	bytes int
}

func (l limited) Limits() driver.Limits { return driver.Limits{Result: l.bytes} }

// rejecting is limited, except that it does not know its limit in advance.
type rejecting limited

func (r rejecting) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if len(end.Value) > r.bytes {
		return driver.ErrInvalid
	}
	return r.Driver.Release(ctx, h, end)
}

func TestLargeResponse(t *testing.T) {
	const gone = "replay 410 problem: A request with this Idempotency-Key was processed"
	writing := func(parts ...string) func(http.ResponseWriter, *http.Request, int) {
		return func(w http.ResponseWriter, _ *http.Request, _ int) {
			for _, p := range parts {
				fmt.Fprint(w, p)
			}
		}
	}
	inFakeTime(t, "at the default limit fits Kubernetes, the smallest backend", func(t *testing.T, s *service) {
		body := strings.Repeat("\xff", 64<<10)
		s.handle = writing(body)
		h := s.replicaOn(limited{s.backend.Share(), 90 << 10})
		s.want(h, post(), "200 "+body)
		s.want(h, post(), "replay 200 "+body)
	})
	inFakeTime(t, "above the limit is sent whole and recorded as done", func(t *testing.T, s *service) {
		s.handle, s.opts.MaxResponse = writing("123", "456", "7"), 5
		s.want(s.replica(), post(), "200 1234567")
		s.wantLog("larger than Options.MaxResponse")
		s.want(s.replica(), post(), gone+" with status 200")
		s.want(s.replica(), newRequest("POST", "/charges", "amount=999"), "422 problem")
		s.wantRuns(1)
	})
	inFakeTime(t, "counts its headers", func(t *testing.T, s *service) {
		s.opts.MaxResponse = 100
		s.handle = func(w http.ResponseWriter, r *http.Request, run int) {
			w.Header().Set("Link", strings.Repeat("x", 100))
			charge(w, r, run)
		}
		s.want(s.replica(), post(), "201 charge 1")
		s.want(s.replica(), post(), gone+" with status 201")
	})
	inFakeTime(t, "with status 500 is recorded as done", func(t *testing.T, s *service) {
		s.opts.MaxResponse = 10
		s.handle = firstRun(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "the bank is down", 500) })
		s.want(s.replica(), post(), "500 the bank is down")
		s.want(s.replica(), post(), gone+" with status 500")
		s.wantRuns(1)
	})
	inFakeTime(t, "with status 500 and Retry-After is not recorded", func(t *testing.T, s *service) {
		s.opts.MaxResponse = 10
		s.handle = firstRun(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "the bank is down", 500)
		})
		s.want(s.replica(), post(), "500 the bank is down")
		s.want(s.replica(), post(), "201 charge 2")
	})
	body := strings.Repeat("x", 1000)
	for name, backend := range map[string]func(driver.Driver) driver.Driver{
		"above the backend's limit": func(d driver.Driver) driver.Driver { return limited{d, 500} },
		"that the backend rejects":  func(d driver.Driver) driver.Driver { return rejecting{d, 500} },
	} {
		inFakeTime(t, name+" is recorded as done", func(t *testing.T, s *service) {
			s.handle = writing(body)
			h := s.replicaOn(backend(s.backend.Share()))
			s.want(h, post(), "200 "+body)
			s.wantLog("too large for the backend")
			s.want(h, post(), gone+" with status 200")
			s.want(h, newRequest("POST", "/charges", "amount=999"), "422 problem")
			s.wantRuns(1)
		})
	}
	inFakeTime(t, "is recorded as done where not even its fingerprint fits", func(t *testing.T, s *service) {
		s.handle = writing(body)
		h := s.replicaOn(limited{s.backend.Share(), 80})
		s.want(h, post(), "200 "+body)
		s.want(h, post(), gone+", but")
		s.wantRuns(1)
	})
}
