package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"
)

// trial is one experiment: a store under load, and what is done to it. A plan is a list of them, made by a seed alone.
type trial struct {
	Store  string
	Faults []string
	Seed   uint64 // of the clients
	TTL    time.Duration
	Length time.Duration // of the load
	Steps  []step
}

// step is one fault at a time after the beginning of the load. What Pick chooses among depends on the fault.
type step struct {
	Fault   string
	At, For time.Duration
	Pick    int
}

// newPlan is a trial for each store and each fault that it can have.
func newPlan(storeList, faultList string, pairs int, seed uint64, length time.Duration) (plan []trial, err error) {
	sets, err := parseFaults(faultList)
	if err != nil {
		return nil, err
	}
	wanted := split(storeList)
	for _, name := range wanted {
		if !slices.ContainsFunc(stores, func(s store) bool { return s.name == name }) {
			return nil, fmt.Errorf("no store %q", name)
		}
	}
	for i, s := range stores {
		if len(wanted) > 0 && !slices.Contains(wanted, s.name) {
			continue
		}
		r := rand.New(rand.NewPCG(seed, uint64(i)))
		for _, fs := range sets {
			if !slices.ContainsFunc(fs, func(f fault) bool { return s.promised(f) == none }) {
				plan = append(plan, newTrial(r, s.name, fs, length))
			}
		}
		can := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
			return f.inject == nil || s.promised(f) == none
		})
		for range pairs {
			r.Shuffle(len(can), func(i, j int) { can[i], can[j] = can[j], can[i] })
			plan = append(plan, newTrial(r, s.name, can[:2], length))
		}
	}
	return plan, nil
}

// parseFaults reads "a,b+c": a alone, and b with c. Nothing means each alone.
func parseFaults(list string) (sets [][]fault, err error) {
	for _, set := range split(list) {
		var fs []fault
		for _, name := range strings.Split(set, "+") {
			f, ok := findFault(name)
			if !ok {
				return nil, fmt.Errorf("no fault %q", name)
			}
			fs = append(fs, f)
		}
		sets = append(sets, fs)
	}
	if len(sets) == 0 {
		for _, f := range faults {
			sets = append(sets, []fault{f})
		}
	}
	return sets, nil
}

func split(list string) []string {
	return slices.DeleteFunc(strings.Split(list, ","), func(s string) bool { return s == "" })
}

// calm is how long the load goes on before the first fault, and after the last.
const calm = 700 * time.Millisecond

// newTrial plans one trial. The faults follow one another; several kinds overlap.
func newTrial(r *rand.Rand, st string, faults []fault, length time.Duration) trial {
	if len(faults) == 1 && faults[0].rare {
		length *= 3
	}
	t := trial{Store: st, Seed: r.Uint64(), Length: length}
	for _, f := range faults {
		t.Faults = append(t.Faults, f.name)
		t.TTL = max(t.TTL, cmp.Or(f.ttl, shortTTL))
	}
	for _, f := range faults {
		if f.inject == nil {
			continue
		}
		for n, at := 0, calm+spread(r, calm); ; n++ {
			s := step{Fault: f.name, At: at, Pick: r.IntN(1 << 16)}
			if f.least != nil {
				s.For = f.least(t.TTL) + spread(r, f.least(t.TTL)/2)
			}
			if n > 0 && s.At+s.For > length-calm {
				break
			}
			t.Steps = append(t.Steps, s)
			at += s.For + f.pause + spread(r, f.pause)
		}
	}
	slices.SortStableFunc(t.Steps, func(a, b step) int { return int(a.At - b.At) })
	return t
}

func spread(r *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(d) + 1)).Round(time.Millisecond)
}

func readPlan(path string) (p []trial, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return p, json.Unmarshal(text, &p)
}

func writePlan(path string, p []trial) error {
	text, err := json.MarshalIndent(p, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}
