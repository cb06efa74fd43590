package idempotency

import (
	"fmt"
	"net/http"
	"testing"
)

func TestRedirect(t *testing.T) {
	redirecting := func(status int) func(http.ResponseWriter, *http.Request, int) {
		return func(w http.ResponseWriter, r *http.Request, run int) {
			if r.Host == "example.com" && r.URL.Path == "/charges" {
				charge(w, r, run)
				return
			}
			http.Redirect(w, r, "http://example.com/charges", status)
		}
	}
	to := func(target string) *http.Request { return newRequest("POST", target, "amount=10") }

	for _, status := range []int{307, 308} {
		inFakeTime(t, fmt.Sprint(status, " is followed with the same key"), func(t *testing.T, s *service) {
			s.handle = redirecting(status)
			s.want(s.replica(), to("/old"), fmt.Sprint(status))
			s.want(s.replica(), post(), "201 charge 2")
			s.want(s.replica(), to("/old"), fmt.Sprint("replay ", status))
			s.want(s.replica(), post(), "replay 201 charge 2")
			s.want(s.replica(), newRequest("POST", "/old", "amount=999"), "422")
			s.want(s.replica(), newRequest("POST", "/charges", "amount=999"), "422")
			s.wantRuns(2)
		})
	}
	inFakeTime(t, "to the same path on another host is no loop", func(t *testing.T, s *service) {
		s.handle = redirecting(308)
		s.want(s.replica(), to("http://old.example.com/charges"), "308")
		s.want(s.replica(), post(), "201 charge 2")
		s.want(s.replica(), to("http://old.example.com/charges"), "replay 201 charge 2")
		s.wantRuns(2)
	})
	for _, status := range []int{302, 303} {
		inFakeTime(t, fmt.Sprint(status, " is a result"), func(t *testing.T, s *service) {
			s.handle = redirecting(status)
			s.want(s.replica(), to("/old"), fmt.Sprint(status))
			s.want(s.replica(), post(), "422")
			s.wantRuns(1)
		})
	}
	inFakeTime(t, "is followed ten times", func(t *testing.T, s *service) {
		s.handle = redirecting(307)
		h := s.replica()
		for i := range 11 {
			s.want(h, to(fmt.Sprint("/", i)), "307")
		}
		s.want(h, post(), "422")
		s.wantRuns(11)
	})
}
