package state_test

import (
	"math"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// put stores a result for a second, and reads it back.
func put(t *testing.T, r *state.Record, s state.Step, value string) driver.Result {
	t.Helper()
	check(t, r.PutResult(s, "n", []byte(value), time.Second))
	result, err := r.Result(s.Moment, "n")
	check(t, err)
	return result
}

func TestResultEndsWithItsWindow(t *testing.T) {
	r := &state.Record{}
	old := put(t, r, at(1, "p"), "2")
	s := at(r.End(), "p")
	_, err := r.Result(s.Moment, "n")
	wantRefusal(t, "Result", err, driver.ErrNotHeld)
	wantRefusal(t, "DeleteResult", r.DeleteResult(s, old.Version), driver.ErrNotHeld)
	if got := put(t, r, s, "1"); string(got.Value) != "1" {
		t.Errorf("VIOLATION: the expired result %q prevails over a new one", got.Value)
	}
}

func TestLongestWindowDoesNotOverflow(t *testing.T) {
	r, h := holding(t, driver.Once)
	check(t, r.Release(at(2, "p"), named(h), driver.End{Keep: math.MaxInt64}))
	wantRefusal(t, "a second run", try(r, at(3600*second, "q"), driver.Once), driver.ErrDone)
}

func TestDeleteSparesANewerResultOfTheSameRequest(t *testing.T) {
	r := &state.Record{}
	s := at(1, "p")
	run := func() {
		h := acquire(t, r, s, ask(driver.Once, "a"))
		check(t, r.Release(s, named(h), driver.End{Keep: time.Hour}))
	}
	run()
	first, err := r.Result(s.Moment, "n")
	check(t, err)
	check(t, r.DeleteResult(s, first.Version))
	run()
	wantRefusal(t, "a repeated DeleteResult", r.DeleteResult(s, first.Version), driver.ErrNotHeld)
}

func TestResultSharesNoMemoryWithCallers(t *testing.T) {
	r := &state.Record{}
	s, value := at(1, "p"), []byte("paid")
	check(t, r.PutResult(s, "n", value, time.Second))
	for _, call := range []string{"PutResult", "Result"} {
		clear(value)
		result, err := r.Result(s.Moment, "n")
		check(t, err)
		if string(result.Value) != "paid" {
			t.Fatalf("VIOLATION: the caller of %s has changed the result to %q", call, result.Value)
		}
		value = result.Value
	}
}
