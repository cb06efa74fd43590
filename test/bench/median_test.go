package main

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

func TestMedianIsJudged(t *testing.T) {
	starved := math.Inf(1)
	for _, c := range []struct {
		name, kind string
		waits      [measurements]float64
		fails      bool
		output     string
	}{
		{"one pause", "redis", [...]float64{starved, 140, 150}, false, "| 150 |"},
		{"a lucky first run", "redis", [...]float64{140, 500, 600}, true, "| 500 |"},
		{"a lucky last run", "redis", [...]float64{600, 500, 140}, true, "| 500 |"},
		{"a quorum", "redlock", [...]float64{200, 604, 354}, false, "| 354 |"},
		{"which has the same target", "redlock", [...]float64{549, 604, 354}, true, "| 549 |"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := &backend{kind: c.kind}
			measured := &cell{backend: b, client: "pawl", scenario: busyTwenty}
			calls := 0
			err := measureMedians([]*figures{&measured.found}, func() error {
				measured.found = figures{figureLongest: c.waits[calls]}
				calls++
				return nil
			})
			if err != nil || calls != measurements {
				t.Fatalf("got %v after %d measurements, want %d", err, calls, measurements)
			}
			var out strings.Builder
			r := &report{relayed: []*backend{b}, cells: []*cell{measured}}
			err = r.judge(&out)
			if (err != nil) != c.fails || !strings.Contains(out.String(), c.output) {
				t.Errorf("got %v, want a failure: %t, and %q in:\n%s", err, c.fails, c.output, &out)
			}
		})
	}
}

func TestViolationIsNeitherRepeatedNorOutvoted(t *testing.T) {
	for violating := 1; violating <= measurements; violating++ {
		calls := 0
		err := measureMedians([]*figures{{}}, func() error {
			calls++
			if calls == violating {
				return errTwoHolders
			}
			return nil
		})
		if !errors.Is(err, errTwoHolders) || calls != violating {
			t.Errorf("two holders in measurement %d: got %v after %d measurements", violating, err, calls)
		}
	}
}

func TestCellWithTwoHoldersIsNotStartedAgain(t *testing.T) {
	opened := 0
	original := openers["pawl"]
	defer func() { openers["pawl"] = original }()
	openers["pawl"] = func(context.Context, string, bench.Case) (*bench.Session, error) {
		opened++
		grantAll := func(context.Context, string) (bench.Unlocker, error) {
			return unlock(func(context.Context) error { return nil }), nil
		}
		return &bench.Session{Lock: grantAll, Close: func() error { return nil }}, nil
	}
	n := &network{rtt: 2 * defaultDelay, say: func(string) {}}
	c := &cell{backend: &backend{}, client: "pawl", scenario: scenario{demand: looping, processes: 1}}
	err := n.measureCells(t.Context(), []*cell{c}, 1)
	if !errors.Is(err, errTwoHolders) || opened != 1 {
		t.Errorf("got %v after %d runs, want two holders after one", err, opened)
	}
}
