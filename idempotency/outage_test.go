package idempotency

import (
	"errors"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/memlock"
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
		for range 4 { // Late records go first for 10 s.
			s.want(h, post(), "503 problem")
		}
		time.Sleep(time.Second)
		s.want(h, post(), "201 charge 1")
		for range 3 {
			time.Sleep(time.Minute)
			s.want(h, post(), "replay 201 charge 1")
		}
		got := regexp.MustCompile(`(is|was) unavailable|count=\d+`).FindAllString(s.log.String(), -1)
		want := []string{"is unavailable", "count=1", "is unavailable", "count=30", "is unavailable", "count=30",
			"was unavailable", "count=13"}
		if !slices.Equal(got, want) {
			t.Errorf("the log has %q, want %q", got, want)
		}
	})
}

func TestRetryDuringALongOutage(t *testing.T) {
	inFakeTime(t, "gets the response of a run that has ended in it", func(t *testing.T, s *service) {
		s.handle = slowly(2 * time.Second)
		first, second := s.backend.Share(), s.backend.Share()
		h := s.replicaOn(second)
		wait := s.start(s.replicaOn(first), post(), "201 charge 1")
		for _, d := range []*memlock.Driver{first, second} {
			d.Break(errors.New("connection refused"))
		}
		for range 29 { // Each takes two seconds.
			s.want(h, post(), "503 problem")
		}
		second.Break(nil)
		s.want(h, post(), "503 problem")
		first.Break(nil)
		time.Sleep(2 * time.Second)
		s.want(h, post(), "replay 201 charge 1")
		wait()
		s.wantRuns(1)
	})
}
