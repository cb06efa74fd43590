package state_test

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func at(now int64, process string) state.Step {
	return state.Step{Moment: state.Moment{Now: now, Wall: now}, Process: process}
}

func ask(kind driver.Kind, id string) driver.Request {
	return driver.Request{
		Hold: driver.Hold{Kind: kind, Name: "n", ID: id, Permits: 1, TTL: time.Second}, Limit: 1, Wait: true,
	}
}

// All waiters for permits together may want more of them than a number can say: nobody may get in by that.
func TestPermitsAddUp(t *testing.T) {
	r := &state.Record{}
	s := at(1, "p")
	s.Alive = func(string) bool { return true }
	all := ask(driver.Permits, "holder")
	all.Permits, all.Limit = math.MaxInt, math.MaxInt
	if _, err := r.Try(s, all, 1, time.Second); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b", "c", "d"} {
		next := all
		next.ID = id
		if _, err := r.Try(s, next, 1, time.Second); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("VIOLATION: %s while all permits are held: %v", id, err)
		}
	}
}

// Only a store that knows who lives can decide about a name for which nobody but waiters stand in the way.
func TestAskWhoLives(t *testing.T) {
	r := &state.Record{}
	mine, dead := ask(driver.Exclusive, "mine"), ask(driver.Exclusive, "dead")
	held, err := r.Try(at(1, "p"), ask(driver.Exclusive, "holder"), 1, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Try(at(2, "gone"), dead, 1, time.Second); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}
	r.Release(at(3, "p"), driver.Hold{ID: held.ID}, driver.End{})
	s := at(4, "p")
	if _, err := r.Try(s, mine, 1, time.Second); !errors.Is(err, state.ErrLivenessUnknown) {
		t.Fatalf("nobody knows who lives: %v", err)
	}
	s.Alive = func(process string) bool { return process != "gone" }
	if _, err := r.Try(s, mine, 1, time.Second); err != nil {
		t.Errorf("only a dead waiter is in the way: %v", err)
	}
}

// A holder is told by whom its hold is ended, unless it is ended by its own process.
func TestReleaseByAnother(t *testing.T) {
	for process, told := range map[string]bool{"p": false, "q": true} {
		r := &state.Record{}
		h, err := r.Try(at(1, "p"), ask(driver.Exclusive, "a"), 1, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if r.Release(at(2, process), driver.Hold{ID: h.ID}, driver.End{}) != nil {
			t.Fatal("there is no such hold")
		}
		want := state.Notification{Process: "p", ID: "a", Signal: driver.Lost, At: 2}
		if got := slices.Contains(r.Notifications, want); got != told {
			t.Errorf("released by %s: told %v: %+v", process, got, r.Notifications)
		}
	}
}

// In a store whose holds end with their process, the dead are out of the way at once, holders and those ahead in line.
func TestLinked(t *testing.T) {
	r := &state.Record{}
	gone := map[string]bool{}
	step := func(now int64, process string) state.Step {
		s := at(now, process)
		s.HoldsEndWithProcess, s.Alive = true, func(p string) bool { return !gone[p] }
		return s
	}
	for i, id := range []string{"a", "b", "c"} {
		r.Try(step(int64(i+1), id), ask(driver.Exclusive, id), 1, time.Second)
	}
	gone["b"] = true
	var held *driver.HeldError
	if _, err := r.Try(step(5, "c"), ask(driver.Exclusive, "c"), 1, time.Second); !errors.As(err, &held) ||
		held.Ahead != 0 {
		t.Errorf("%sc stands behind the dead b: %v", testkit.ViolationIf(err == nil), err)
	}
	gone["a"] = true
	if h, err := r.Try(step(6, "c"), ask(driver.Exclusive, "c"), 1, time.Second); err != nil || h.ID != "c" {
		t.Errorf("the holder is dead: %v", err)
	}
}
