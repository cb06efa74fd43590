package idempotency

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// upload returns a multipart request. Each part is "NAME=CONTENT", or "NAME/FILENAME=CONTENT".
func upload(target, boundary string, parts ...string) *http.Request {
	var body strings.Builder
	for _, part := range parts {
		name, content, _ := strings.Cut(part, "=")
		name = strings.Replace(name, "/", `"; filename="`, 1)
		fmt.Fprintf(&body, "--%s\r\nContent-Disposition: form-data; name=\"%s\"\r\n\r\n%s\r\n", boundary, name, content)
	}
	r := newRequest("POST", target, body.String()+"--"+boundary+"--\r\n")
	r.Header.Set("Content-Type", "multipart/form-data; boundary="+boundary)
	return r
}

func TestMultipartRetry(t *testing.T) {
	for name, c := range map[string]struct {
		retry *http.Request
		want  string
	}{
		"with the same boundary":         {upload("/", "A", "n=1", "n=2", "f/a.txt=x--A"), "replay 201"},
		"with another boundary":          {upload("/", "BB", "n=1", "n=2", "f/a.txt=x--A"), "replay 201"},
		"with fields in another order":   {upload("/", "B", "f/a.txt=x--A", "n=1", "n=2"), "replay 201"},
		"with values in another order":   {upload("/", "B", "n=2", "n=1", "f/a.txt=x--A"), "422"},
		"with content like its boundary": {upload("/", "B", "n=1", "n=2", "f/a.txt=x--B"), "422"},
		"with another file name":         {upload("/", "B", "n=1", "n=2", "f/b.txt=x--A"), "422"},
		"without a part":                 {upload("/", "B", "n=1", "f/a.txt=x--A"), "422"},
		"to another URL":                 {upload("/?a", "B", "n=1", "n=2", "f/a.txt=x--A"), "422"},
	} {
		inFakeTime(t, name, func(t *testing.T, s *service) {
			s.want(s.replica(), upload("/", "A", "n=1", "n=2", "f/a.txt=x--A"), "201 charge 1")
			s.want(s.replica(), c.retry, c.want)
			s.wantRuns(1)
		})
	}
	inFakeTime(t, "after a response that was too large", func(t *testing.T, s *service) {
		s.opts.MaxResponse = 1
		s.want(s.replica(), upload("/", "A", "n=1"), "201 charge 1")
		s.want(s.replica(), upload("/", "B", "n=1"), "replay 410")
	})
	for name, format := range map[string]string{
		"without a boundary": "%d",
		"without parts":      "%d\r\n--A--\r\n",
		"without an end":     "--A\r\n\r\nx\r\n--A\r\n\r\n%d",
	} {
		inFakeTime(t, "of a body "+name+" must be exact", func(t *testing.T, s *service) {
			malformed := func(n int) *http.Request {
				r := newRequest("POST", "/", fmt.Sprintf(format, n))
				r.Header.Set("Content-Type", "multipart/form-data; boundary=A")
				return r
			}
			s.want(s.replica(), malformed(1), "201 charge 1")
			s.want(s.replica(), malformed(1), "replay 201")
			s.want(s.replica(), malformed(2), "422")
		})
	}
}
