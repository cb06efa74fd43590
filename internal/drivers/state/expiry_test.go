package state_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// The backend's clock is rounded down, and its write may take effect late. Neither shortens a hold.
func TestHoldExcludesForItsWholeTTL(t *testing.T) {
	r := &state.Record{}
	s, want := at(1, "p"), ask(driver.Exclusive, "a")
	s.Slack = 300
	want.TTL = 1500 * time.Microsecond // rounded up to 2 ms
	acquire(t, r, s, want)
	last := s.Now + s.Slack + 2000
	wantRefusal(t, "a request in its last microsecond", try(r, at(last, "q"), driver.Exclusive), driver.ErrHeld)
	check(t, try(r, at(last+1, "q"), driver.Exclusive))
}

func TestRepeatedRequestExtendsItsHoldAndNeverShortensIt(t *testing.T) {
	r, _ := holding(t, driver.Exclusive)
	want := ask(driver.Exclusive, "a")
	acquire(t, r, at(second, "p"), want)
	want.TTL = time.Millisecond
	acquire(t, r, at(second, "p"), want)
	wantRefusal(t, "a request within the longest grant", try(r, at(2*second, "q"), driver.Exclusive), driver.ErrHeld)
}

// An expired hold stays in its record until a request removes it.
func TestExpiredHoldCannotBeUsed(t *testing.T) {
	r, h := holding(t, driver.Once)
	s := at(h.Until, "p")
	wantRefusal(t, "Raise", r.Raise(s, named(h), h.Top+1), driver.ErrNotHeld)
	wantRefusal(t, "Renew", r.Renew(s, named(h)), driver.ErrNotHeld)
	wantRefusal(t, "Release", r.Release(s, named(h), driver.End{Keep: time.Hour, Value: []byte("late")}), driver.ErrNotHeld)
	_, err := r.Result(s.Moment, "n")
	wantRefusal(t, "the result of that Release", err, driver.ErrNotHeld)
}

// Inspect shows the ID of a minimum hold, so a caller can name it.
func TestMinimumHoldCannotBeAttached(t *testing.T) {
	r, h := holding(t, driver.Exclusive)
	check(t, r.Release(at(2, "p"), named(h), driver.End{Keep: time.Hour}))
	wantRefusal(t, "Attach", r.Attach(at(3, "q"), named(r.Holds[0]), &driver.Grant{}), driver.ErrNotHeld)
}

// Backends delete a record after its End.
func TestRecordEndsWithItsLongestHold(t *testing.T) {
	r, longest := holding(t, driver.Read)
	short := ask(driver.Read, "b")
	short.TTL = time.Millisecond
	acquire(t, r, at(2, "p"), short)
	if r.End() != longest.Until {
		t.Errorf("VIOLATION: the record ends at %d, and a hold at %d", r.End(), longest.Until)
	}
}

func TestHoldOutlivesAProcessThatDoesNotOwnIt(t *testing.T) {
	for name, owner := range map[string]string{"attached by another process": "q", "without a process": ""} {
		r, h := holding(t, driver.Exclusive)
		check(t, r.Attach(at(2, owner), named(h), &driver.Grant{}))
		s := at(3, "q")
		s.HoldsEndWithProcess = true
		s.Alive = func(process string) bool { return process == "q" }
		wantRefusal(t, name, try(r, s, driver.Exclusive), driver.ErrHeld)
	}
}
