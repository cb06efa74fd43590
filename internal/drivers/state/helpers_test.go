package state_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

const second = int64(time.Second / time.Microsecond)

// span is the number of tokens that acquire reserves.
const span = 10

// acquire returns the hold for a request that must be granted.
func acquire(t *testing.T, r *state.Record, s state.Step, want driver.Request) state.Hold {
	t.Helper()
	h, err := r.Try(s, want, span, time.Second)
	check(t, err)
	return h
}

// holding returns a record as a backend reads it. Its only hold, "a" of the process "p", began at 1 for a second.
func holding(t *testing.T, kind driver.Kind) (*state.Record, state.Hold) {
	t.Helper()
	r := &state.Record{}
	h := acquire(t, r, at(1, "p"), ask(kind, "a"))
	r.Changed = false
	return r, h
}

// named returns h as a request identifies it.
func named(h state.Hold) driver.Hold { return driver.Hold{ID: h.ID, Token: h.Token, TTL: time.Second} }

// try returns the error of a new request that does not wait.
func try(r *state.Record, s state.Step, kind driver.Kind) error {
	want := ask(kind, "rival")
	want.Wait = false
	_, err := r.Try(s, want, 1, time.Second)
	return err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantRefusal reports a violation unless err matches want.
func wantRefusal(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("VIOLATION: %s: got %v, want %v", what, err, want)
	}
}
