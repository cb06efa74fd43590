package sqllock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

func TestRenewalThatTimesOutInterruptsOneCall(t *testing.T) {
	const long, short = 2 * time.Second, 100 * time.Millisecond
	type batch struct {
		name string
		age  time.Duration
	}
	for _, c := range []struct {
		what      string
		batches   []batch // the oldest first
		hasRun    bool    // the renewal has had a connection
		waited    time.Duration
		interrupt string
	}{
		{what: "the batch of its name", batches: []batch{{"old", long}, {"renewed", long - short}}, waited: time.Second, interrupt: "renewed"},
		{what: "otherwise the oldest", batches: []batch{{"old", long}, {"new", long - short}}, waited: time.Second, interrupt: "old"},
		{what: "otherwise another call", batches: []batch{{"new", short}}, waited: time.Second, interrupt: "other call"},
		{what: "none if it has had a connection", batches: []batch{{"old", long}}, hasRun: true, waited: time.Second},
		{what: "none after a short wait", batches: []batch{{"old", long}}, waited: short},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, interrupted := idleScheduler(t), ""
			otherCall, end := s.driver.opener.Begin(t.Context())
			defer end()
			time.Sleep(2 * long)
			for _, b := range c.batches {
				s.inFlight[b.name] = &attempt{began: time.Now().Add(-b.age), cancel: func() { interrupted += b.name }}
			}
			renewal := s.addRenewal("renewed")
			if c.hasRun {
				renewal.attempts = 1
			}

			timedOut, cancel := context.WithTimeout(t.Context(), 0)
			defer cancel()
			s.driver.afterRenewal(timedOut, []*request{renewal}, driver.Now().Add(-c.waited))
			if otherCall.Err() != nil {
				interrupted += "other call"
			}
			if interrupted != c.interrupt {
				t.Errorf("%s: it has interrupted %q, want %q", c.what, interrupted, c.interrupt)
			}
		})
	}
}
