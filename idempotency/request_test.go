package idempotency

import (
	"bytes"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"strings"
	"testing"
)

func TestParseKey(t *testing.T) {
	long := strings.Repeat("k", maxKey)
	for value, want := range map[string]string{
		`abc`: "abc", `"abc"`: "abc", ` "abc" `: "abc", `"a b"`: "a b", `"a\"b\\"`: `a"b\`, `"abc";v=1`: "abc",
		`a+b/c==`: "a+b/c==", long: long, `"` + long + `"`: long,
	} {
		if key, ok := parseKey(value); !ok || key != want {
			t.Errorf("parseKey(%q) = %q, %v; want %q", value, key, ok, want)
		}
	}
	for _, value := range []string{``, `""`, `"`, `"abc`, `"abc\`, `"a\n"`, `"a"b`, `"a", "b"`, `"a";v, "b"`, `a, b`,
		"a\nb", "é", long + "k"} {
		if key, ok := parseKey(value); ok {
			t.Errorf("parseKey(%q) accepts the key %q", value, key)
		}
	}
}

func TestKeys(t *testing.T) {
	inFakeTime(t, "are the same quoted and bare", func(t *testing.T, s *service) {
		s.want(s.replica(), post(keyHeader, `"k"`), "201 charge 1")
		s.want(s.replica(), post(keyHeader, `k`), "replay 201 charge 1")
	})
	inFakeTime(t, "must be single and well-formed", func(t *testing.T, s *service) {
		twice := post()
		twice.Header.Add(keyHeader, "other")
		s.want(s.replica(), twice, "400 problem: Send one")
		s.want(s.replica(), post(keyHeader, ""), "400 problem: Send one")
		s.wantRuns(0)
	})
	inFakeTime(t, "belong to a user", func(t *testing.T, s *service) {
		h := s.replica()
		pairs := [][2]string{{"ann", "k"}, {"bob", "k"}, {"a", "bc"}, {"ab", "c"}, {"ca", "b"}, {"a:b", "c"},
			{"a", "b:c"}, {strings.Repeat("u", 10000), "k"}}
		for i, p := range pairs {
			s.want(h, post("User", p[0], keyHeader, p[1]), fmt.Sprint("201 charge ", i+1))
		}
		s.want(h, post("User", ""), "403 problem")
	})
	for method, want := range map[string]struct{ withoutKey, retry string }{
		"POST": {"400 problem: This request needs", "replay 201"}, "PATCH": {"400 problem", "replay 201"},
		"PUT": {"201", "replay 201"}, "DELETE": {"201", "replay 201"},
		"GET": {"201", "201"}, "HEAD": {"201", "201"}, "OPTIONS": {"201", "201"},
	} {
		inFakeTime(t, "with "+method, func(t *testing.T, s *service) {
			h := s.replica()
			r := newRequest(method, "/", "")
			r.Header.Del(keyHeader)
			s.want(h, r, want.withoutKey)
			s.want(h, newRequest(method, "/", ""), "201")
			s.want(h, newRequest(method, "/", ""), want.retry)
		})
	}
}

// behind returns h behind middleware that calls before.
func behind(h http.Handler, before http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before(w, r)
		h.ServeHTTP(w, r)
	})
}

func TestFingerprint(t *testing.T) {
	inFakeTime(t, "has the method, the target and the body, but not the host", func(t *testing.T, s *service) {
		h := s.replica()
		s.want(h, post(), "201 charge 1")
		s.want(h, newRequest("POST", "/charges", "amount=999"), "422 problem")
		s.want(h, newRequest("PUT", "/charges", "amount=10"), "422 problem")
		s.want(h, newRequest("POST", "/refunds", "amount=10"), "422 problem")
		s.want(h, newRequest("POST", "/charges?twice", "amount=10"), "422 problem")
		s.want(h, newRequest("POST", "/chargesamount=10", ""), "422 problem")
		s.want(h, newRequest("POST", "http://replica2.test/charges", "amount=10"), "replay 201 charge 1")
		s.wantRuns(1)
	})
	inFakeTime(t, "has a prefix that was stripped", func(t *testing.T, s *service) {
		s.want(http.StripPrefix("/eu", s.replica()), newRequest("POST", "/eu/charges", ""), "201")
		s.want(http.StripPrefix("/us", s.replica()), newRequest("POST", "/us/charges", ""), "422 problem")
	})
	inFakeTime(t, "has a form that outer middleware parsed", func(t *testing.T, s *service) {
		h := behind(s.replica(), func(_ http.ResponseWriter, r *http.Request) {
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			r.ParseForm()
		})
		s.want(h, post(), "201 charge 1")
		s.want(h, post(), "replay 201 charge 1")
		s.want(h, newRequest("POST", "/charges", "amount=999"), "422 problem")
	})
	inFakeTime(t, "is refused for a body that outer middleware consumed", func(t *testing.T, s *service) {
		h := behind(s.replica(), func(_ http.ResponseWriter, r *http.Request) { io.ReadAll(r.Body) })
		s.want(h, post(), "500 problem")
		s.wantLog("has read the request body")
	})
}

func TestRequestBody(t *testing.T) {
	echo := func(w http.ResponseWriter, r *http.Request, _ int) { io.Copy(w, r.Body) }
	inFakeTime(t, "has a limit, whether or not its length is declared", func(t *testing.T, s *service) {
		s.handle, s.opts.MaxRequest = echo, 5
		h := s.replica()
		s.want(h, newRequest("POST", "/", "123456"), "413 problem")
		chunked := newRequest("POST", "/", "123456")
		chunked.ContentLength = -1
		s.want(h, chunked, "413 problem")
		s.want(h, newRequest("POST", "/", "12345"), "200 12345")
	})
	inFakeTime(t, "may be nil", func(t *testing.T, s *service) {
		s.handle = echo
		r := newRequest("POST", "/", "")
		r.Body = nil
		s.want(s.replica(), r, "200 ")
	})
	inFakeTime(t, "can be read by both the user function and the handler", func(t *testing.T, s *service) {
		wrap, err := Middleware(s.replica().locks, func(r *http.Request) string { return r.FormValue("amount") }, nil)
		if err != nil {
			t.Fatal(err)
		}
		h := wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { echo(w, r, 0) }))
		s.want(h, post("Content-Type", "application/x-www-form-urlencoded"), "200 amount=10")
	})
	inFakeTime(t, "leaves no temporary files", func(t *testing.T, s *service) {
		dir := t.TempDir()
		t.Setenv("TMPDIR", dir)
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		file, _ := form.CreateFormFile("invoice", "invoice.pdf")
		file.Write(make([]byte, 100))
		form.Close()
		s.handle = func(w http.ResponseWriter, r *http.Request, _ int) { fmt.Fprint(w, r.ParseMultipartForm(1)) }
		r := newRequest("POST", "/", body.String())
		r.Header.Set("Content-Type", form.FormDataContentType())
		s.want(s.replica(), r, "200 <nil>")
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("left %v, %v", left, err)
		}
	})
}

func TestOptionalKey(t *testing.T) {
	inFakeTime(t, "may be missing, and then nothing else is checked", func(t *testing.T, s *service) {
		s.opts = Options{OptionalKey: true, MaxRequest: 1}
		h := s.replica()
		h.locks.Close()
		for _, method := range []string{"POST", "POST", "PATCH"} {
			r := newRequest(method, "/charges", "amount=10")
			clear(r.Header)
			s.want(h, r, "201 charge")
		}
		s.wantRuns(3)
	})
	inFakeTime(t, "counts if it is sent", func(t *testing.T, s *service) {
		s.opts.OptionalKey = true
		s.want(s.replica(), post(), "201 charge 1")
		s.want(s.replica(), post(), "replay 201 charge 1")
		s.want(s.replica(), post(keyHeader, ""), "400 problem")
		s.wantRuns(1)
	})
}
