package main

import (
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestSeedDeterminesPlan(t *testing.T) {
	plan := func(seed uint64) []trial {
		p, err := newPlan("", "", 3, seed, 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	if !reflect.DeepEqual(plan(1), plan(1)) || reflect.DeepEqual(plan(1), plan(2)) {
		t.Error("one seed must make one plan, and another seed another")
	}
	for _, x := range plan(1) {
		for _, f := range x.faults() {
			if f.inject != nil && !slices.ContainsFunc(x.Steps, func(s step) bool { return s.Fault == f.name }) {
				t.Errorf("%s never injects %q", x.name(), f.name)
			}
		}
	}
}

func TestClientsWithAndWithoutAsyncUnlockShareLocks(t *testing.T) {
	plan, err := newPlan("redis", "client killed", 0, 1, 6*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range plan[0].programs()[:2] {
		async := map[bool]int{}
		for _, s := range p.Steps {
			async[s.AsyncUnlock]++
		}
		if async[true] == 0 || async[true] != async[false] {
			t.Errorf("%s: %d steps have the option and %d do not, want as many of each", p.name, async[true], async[false])
		}
	}
}
