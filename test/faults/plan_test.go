package main

import (
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestPlanIsMadeOfItsSeed(t *testing.T) {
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
		for _, f := range x.Faults {
			if f != "none" && !slices.ContainsFunc(x.Steps, func(s step) bool { return s.Fault == f }) {
				t.Errorf("%s never injects %q", x.name(), f)
			}
		}
	}
}
