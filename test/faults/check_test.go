package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestRules covers the rules that no mutant driver can violate by itself, on hand-written histories.
func TestRules(t *testing.T) {
	ms := func(n int) instant { return instant(time.Duration(n) * time.Millisecond) }
	// lease is acquired at from, with that as its token. Only its context is polled afterwards.
	lease := func(who string, seq, from, liveUntil int, result string) []record {
		return []record{
			{Op: opAcquire, Who: who, Seq: seq, Name: "mutex", Need: 1, ID: who, Token: int64(from),
				Start: ms(from - 1), End: ms(from)},
			{Op: opRelease, Who: who, Seq: seq, Name: "mutex", From: ms(from), To: ms(from), LiveUntil: ms(liveUntil),
				Start: ms(liveUntil), End: ms(liveUntil + 1), Result: result},
		}
	}
	for _, c := range []struct {
		name, fault string
		records     []record
		want        []string
	}{
		{"a context ends in time", "partition",
			slices.Concat(lease("1.1", 23, 10, 50, outcomeLost), lease("1.12", 3, 60, 70, outcomeOK)), nil},
		{"a context outlives the next grant", "partition",
			slices.Concat(lease("1.0", 1, 10, 65, outcomeLost), lease("2.0", 1, 60, 70, outcomeOK)),
			[]string{"one live context"}},
		{"a lossless fault loses a lease", "address moved", lease("1.0", 1, 10, 50, outcomeLost),
			[]string{"leases survive"}},
		{"a client does not recover", "partition", []record{{Op: opStuck, Who: "1", Name: "mutex-of-1"}},
			[]string{"clients recover"}},
	} {
		var got []string
		for _, f := range newHistory(trial{Faults: []string{c.fault}, TTL: shortTTL}, 0, c.records).check() {
			got = append(got, f.rule)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: violated %q, want %q", c.name, got, c.want)
		}
	}
}

func TestTableShowsOnlyWhatWasRun(t *testing.T) {
	table := formatTable([]result{
		{trial: trial{Backend: "redis", Faults: []string{"none"}}},
		{trial: trial{Backend: "sentinel", Faults: []string{"none"}}, unexpected: []finding{{}}},
		{trial: trial{Backend: "redis", Faults: []string{clientPaused}}, expected: []finding{{}}},
		{trial: trial{Backend: "sentinel", Faults: []string{clientPaused}}},
	})
	for _, want := range []string{"| no fault | K | K: **violated** | not run |", "| **F** | **F**† | not run |"} {
		if !strings.Contains(table, want) {
			t.Errorf("no row with %q in:\n%s", want, table)
		}
	}
}

func TestBackendsNameKnownFaults(t *testing.T) {
	for _, b := range backends {
		for name := range b.guarantees {
			if f, _ := findFault(name); f.name != name {
				t.Errorf("%s has a guarantee for the unknown fault %q", b.name, name)
			}
		}
	}
}
