package redislock_test

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// useResults does all that can be done with a result.
func useResults(t *testing.T, d *redislock.Driver) {
	t.Helper()
	for _, value := range []string{"1", "2"} {
		if err := d.PutResult(t.Context(), "@job:a", []byte(value), time.Minute); err != nil {
			t.Errorf("PutResult: %v", err)
		}
	}
	deleted := 0
	for r, err := range d.ListResults(t.Context(), "@job:") {
		if err := errors.Join(err, d.DeleteResult(t.Context(), r)); err != nil {
			t.Errorf("listing and deleting a result: %v", err)
		}
		deleted++
	}
	if deleted != 1 {
		t.Errorf("ListResults yields %d results, want 1", deleted)
	}
}

func TestPutResultHasTheStoredFormOfAOnce(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	if err := d.PutResult(t.Context(), "a", []byte("value"), time.Minute); err != nil {
		t.Fatal(err)
	}
	reply := do(t, raw, "HGETALL", "pawl:{a}")
	got, err := reply.AsStrMap()
	if want := map[string]string{"kind": "once", "done": "value"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("the key has %q, %v, want %q", got, err, want)
	}
}

func TestResultsLeaveOtherKeysAlone(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	do(t, raw, "SET", "pawl:{a}", "data")
	if err := d.PutResult(t.Context(), "a", []byte("value"), time.Minute); !errors.Is(err, driver.ErrMismatch) {
		t.Errorf("%sPutResult over a string: %v", testkit.ViolationIf(err == nil), err)
	}
	if _, err := d.Result(t.Context(), "a"); !errors.Is(err, driver.ErrNotHeld) {
		t.Errorf("Result of a string: %v", err)
	}
	if got := text(t, raw, "GET", "pawl:{a}"); got != "data" {
		t.Errorf("VIOLATION: the key has %q", got)
	}
}
