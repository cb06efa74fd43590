package idempotency

import (
	"errors"
	"regexp"
	"slices"
	"testing"
	"time"
)

func TestOutageLog(t *testing.T) {
	inFakeTime(t, "has a record a minute, and counts every request", func(t *testing.T, s *service) {
		d := s.backend.Share()
		h := s.replicaOn(d)
		d.Break(errors.New("connection refused"))
		for range 70 { // Each takes two seconds.
			s.want(h, post(), "503 problem")
		}
		d.Break(nil)
		s.want(h, post(), "201 charge 1")
		for range 3 {
			time.Sleep(time.Minute)
			s.want(h, post(), "replay 201 charge 1")
		}
		got := regexp.MustCompile(`(is|was) unavailable|count=\d+`).FindAllString(s.log.String(), -1)
		want := []string{"is unavailable", "count=1", "is unavailable", "count=30", "is unavailable", "count=30",
			"was unavailable", "count=9"}
		if !slices.Equal(got, want) {
			t.Errorf("the log has %q, want %q", got, want)
		}
	})
}
