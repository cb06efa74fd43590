package sqllock

import (
	"context"
	"fmt"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// idleScheduler returns a scheduler that starts no worker, so the test takes its batches.
func idleScheduler(t *testing.T) *scheduler {
	d := New(unconnected(t), MySQL, nil)
	t.Cleanup(func() { d.Close() })
	d.scheduler.workers = maxInFlight
	return &d.scheduler
}

func (s *scheduler) addRenewal(name string) *request {
	r := s.driver.newRequest(name, nil)
	r.isRenewal, r.ofHolder, r.extendable = true, true, true
	s.pending = append(s.pending, r)
	return r
}

func (s *scheduler) addWaitingRenewal(name string) *request {
	r := s.addRenewal(name)
	r.waitsForRow, r.attempts = true, 1
	r.contention.rowIsBusy = true
	return r
}

// takeNames takes a batch, and returns the names of its requests.
func (s *scheduler) takeNames() (names string) {
	s.starting = 1
	for _, r := range s.take() {
		names += r.name
	}
	return names
}

func TestBatchThatWaitsForItsRowHasNoOtherName(t *testing.T) {
	s := idleScheduler(t)
	s.addWaitingRenewal("a")
	s.addRenewal("x")
	s.addWaitingRenewal("b")
	s.addWaitingRenewal("a")
	s.addRenewal("y")
	for _, want := range []string{"aa", "xy", "b"} {
		if got := s.takeNames(); got != want {
			t.Errorf("the batch has the names %q, want %q", got, want)
		}
	}
}

func TestRowWaitsLeaveHalfOfTheConnections(t *testing.T) {
	s := idleScheduler(t)
	for i := range maxInFlight {
		s.addWaitingRenewal(fmt.Sprint(i))
	}
	batches := 0
	for s.takeNames() != "" {
		batches++
	}
	if batches != maxInFlight/2 {
		t.Errorf("%d batches wait for their rows", batches)
	}
}

func TestRenewalWithoutAConnectionEndsRowWaits(t *testing.T) {
	s := idleScheduler(t)
	waiting, next := s.addWaitingRenewal("locked"), s.addWaitingRenewal("next")
	s.takeNames()
	interrupted := false
	s.inFlight["locked"].cancel = func() { interrupted = true }

	timedOut, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	s.driver.afterRenewal(timedOut, []*request{waiting, next, s.addRenewal("locked")}, driver.Now())
	if interrupted {
		t.Error("a wait is interrupted for renewals that need a busy row themselves")
	}
	s.driver.afterRenewal(timedOut, []*request{s.addRenewal("other")}, driver.Now())
	next.result = lostRace
	if !interrupted || next.waitsForRow || next.wantsRowWait() {
		t.Errorf("interrupted: %v; the next request waits: %v, %v", interrupted, next.waitsForRow, next.wantsRowWait())
	}
}

func TestRowWaitsTakeNoSessionThatIsKeptForRenewals(t *testing.T) {
	s := idleScheduler(t)
	d := s.driver
	waitAndTimeOut := func(name string) (admitted bool) {
		c := &conn{driver: d, unanswered: true}
		defer c.endSlot()
		return len(c.admit(t.Context(), []*request{s.addWaitingRenewal(name)})) > 0
	}
	waits := 0
	for waits < 20 && d.sessions.Allows(s.addWaitingRenewal("locked").class(), "locked") && waitAndTimeOut("locked") {
		waits++
	}
	if waits == 0 || waits > 4 {
		t.Errorf("one locked row has taken %d sessions", waits)
	}
	for i := 0; d.sessions.Allows(s.addWaitingRenewal("").class(), ""); i++ {
		waitAndTimeOut(fmt.Sprint(i))
	}
	if !d.sessions.Allows(sessions.Renewal, "") || !d.sessions.Allows(sessions.Release, "") {
		t.Error("locked rows hold back the renewals or releases of other names")
	}
}

func TestRequestOutlastsAReservationThatFails(t *testing.T) {
	for _, err := range []error{context.DeadlineExceeded, context.Canceled} {
		if got := failedReservationResult(fmt.Errorf("reserve: %w", err)); got.outcome != conflict {
			t.Errorf("after %v: %+v, want a conflict", err, got)
		}
	}
}
