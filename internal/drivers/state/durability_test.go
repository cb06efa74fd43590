package state_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// A backend writes a record back only if it is Changed.
func TestAcknowledgedRequestsAreWritten(t *testing.T) {
	r, first := holding(t, driver.Read)
	s := at(2, "p")
	latest := acquire(t, r, s, ask(driver.Read, "b"))
	r.Changed = false
	wantWrite := func(what string, err error) {
		t.Helper()
		check(t, err)
		if !r.Changed || r.SkipFlush {
			t.Errorf("VIOLATION: %s may be lost: Changed is %v, and SkipFlush %v", what, r.Changed, r.SkipFlush)
		}
		r.Changed = false
	}
	_, err := r.Try(s, ask(driver.Read, "a"), span, time.Second)
	wantWrite("a repeated request", err)
	wantWrite("a renewal", r.Renew(s, named(first)))
	wantWrite("a raise into the tokens of another hold", r.Raise(s, named(first), latest.Top))
	wantWrite("a raise beyond all tokens", r.Raise(s, named(first), latest.Top+span))
	wantWrite("a minimum hold", r.Release(s, named(first), driver.End{Keep: time.Second}))
	acquire(t, r, s, ask(driver.Read, "c"))
	wantWrite("a grant that is written with a release", r.Release(s, named(latest), driver.End{}))
}

func TestResultAndItsDeletionSurviveAPowerLoss(t *testing.T) {
	r, h := holding(t, driver.Once)
	s := at(2, "p")
	check(t, r.Release(s, named(h), driver.End{Keep: time.Hour}))
	if !r.Durable {
		t.Error("VIOLATION: a result is not Durable")
	}
	r.Durable = false
	result, err := r.Result(s.Moment, "n")
	check(t, err)
	check(t, r.DeleteResult(s, result.Version))
	if !r.Durable {
		t.Error("VIOLATION: the deletion of a result is not Durable")
	}
}

func TestResultKeepsItsWindowAcrossAReboot(t *testing.T) {
	r, h := holding(t, driver.Once)
	check(t, r.Release(at(2, "p"), named(h), driver.End{Keep: time.Minute}))
	boot := state.Moment{Now: 1000 * second, Wall: 20 * second}
	r.Reboot(boot)
	wantRefusal(t, "a run within the window", try(r, at(boot.Now+40*second, "q"), driver.Once), driver.ErrDone)
	check(t, try(r, at(boot.Now+41*second, "q"), driver.Once))
}
