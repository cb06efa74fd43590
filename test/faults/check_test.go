package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// TestJudgement covers what no mutant driver can violate by itself, on hand-written histories.
func TestJudgement(t *testing.T) {
	const ms = time.Millisecond
	// lease is acquired at from, with that as its token. Only its context is polled afterwards.
	lease := func(from, liveUntil time.Duration, lost pawl.Reason) *workload.Lease {
		call := &workload.Call{Step: &workload.Step{Do: "lock", Locks: []workload.Lock{mutex}}, Process: &workload.Process{},
			Began: from - ms, Answered: from, Ended: liveUntil}
		l := &workload.Lease{Lock: mutex, Call: call, Hold: from.String(), Token: int64(from), Requested: call.Began,
			Granted: from, Valid: from + 1, Live: liveUntil, Done: liveUntil, Lost: lost}
		l.Root = l
		call.Leases = []*workload.Lease{l}
		return l
	}
	overlap := func() []*workload.Lease {
		return []*workload.Lease{lease(10*ms, 65*ms, pawl.Expired), lease(60*ms, 70*ms, "")}
	}
	loss := []*workload.Lease{lease(10*ms, 50*ms, pawl.Expired), lease(60*ms, 70*ms, "")}
	fall := []*workload.Lease{lease(10*ms, 15*ms, ""), lease(60*ms, 70*ms, "")}
	fall[1].Token = 1
	stall := record{Op: opStall, Start: instant(20 * ms), End: instant(5 * time.Second)}
	for _, c := range []struct {
		name, fault string
		leases      []*workload.Lease
		records     []record
		want        []string // the checks whose violations the table does not admit
		admitted    int
	}{
		{name: "a context ends in time", fault: "partition", leases: loss},
		{name: "a context outlives the next grant", fault: "partition", leases: overlap(), want: []string{"exclusion"}},
		{name: "a pause does not excuse that", fault: clientPaused, leases: overlap(), want: []string{"exclusion"}},
		{name: "a stall just before it does", fault: clientPaused, leases: overlap(), records: []record{stall}},
		{name: "so does a lost key", fault: "entry lost", leases: overlap(), admitted: 1},
		{name: "it does not excuse a token that falls", fault: "entry lost", leases: fall, want: []string{"token-order"}},
		{name: "nor does a clock that is set back", fault: clockBack, leases: fall, want: []string{"token-order"}},
		{name: "both together do", fault: "entry lost+" + clockBack, leases: fall},
		{name: "a lossless fault loses a lease", fault: "address moved", leases: loss, want: []string{"false-loss"}},
		{name: "the machine stalls meanwhile", fault: "address moved", leases: loss, records: []record{stall}},
		{name: "the failover takes most of a TTL", fault: "address moved", leases: loss,
			records: []record{{Op: opFault, Name: "address moved", Start: instant(ms), End: instant(shortTTL / 2)}}},
		{name: "a client does not recover", fault: "partition", records: []record{{Op: opStuck}},
			want: []string{checkRecovery}},
		{name: "a paused client overwrites the plain counter", fault: clientPaused,
			records: []record{{Op: opLostUpdate, Result: plainCounter, N: int64(time.Minute)}}, admitted: 1},
		{name: "it overwrites the fenced counter", fault: clientPaused,
			records: []record{{Op: opLostUpdate, Result: fencedCounter}}, want: []string{checkLostUpdate}},
	} {
		r := result{trial: trial{Backend: "redis", Faults: strings.Split(c.fault, "+"), TTL: shortTTL}}
		for _, name := range r.Faults {
			c.records = append(c.records, record{Op: opFault, Name: name, Start: instant(20 * ms), End: instant(40 * ms)})
		}
		h := newHistory(r.trial, c.records)
		seen := &workload.History{Program: &workload.Program{}, Leases: c.leases}
		for _, l := range c.leases {
			seen.Calls = append(seen.Calls, l.Call)
		}
		h.programs = []programHistory{{history: seen}}
		r.judge(r.backend(), h)
		var got []string
		for _, f := range r.unexpected {
			got = append(got, f.check)
		}
		if !slices.Equal(got, c.want) || len(r.expected) != c.admitted {
			t.Errorf("%s: violated %q, want %q; admitted %v, want %d", c.name, got, c.want, r.expected, c.admitted)
		}
	}
}

func TestChecksExist(t *testing.T) {
	for _, c := range checks {
		for _, name := range c.names {
			if !workload.IsCheck(name) {
				t.Errorf("package workload has no check %q", name)
			}
		}
	}
}

func TestTableShowsOnlyWhatWasRun(t *testing.T) {
	table := formatTable("0123abcd", []result{
		{trial: trial{Backend: "redis", Faults: []string{"none"}}},
		{trial: trial{Backend: "sentinel", Faults: []string{"none"}}, unexpected: []finding{{}}},
		{trial: trial{Backend: "redis", Faults: []string{clientPaused}}, expected: []finding{{}}},
		{trial: trial{Backend: "sentinel", Faults: []string{clientPaused}}},
	})
	for _, want := range []string{"| no fault | K | K: **violated** | not run |", "| **F** | **F**† | not run |",
		"on commit 0123abcd"} {
		if !strings.Contains(table, want) {
			t.Errorf("no row with %q in:\n%s", want, table)
		}
	}
}

func TestInconclusiveTrialSupportsNoClaim(t *testing.T) {
	results := []result{
		{trial: trial{Backend: "redis", Faults: []string{"none"}}, inconclusive: true},
		{trial: trial{Backend: "sentinel", Faults: []string{"none"}}},
		{trial: trial{Backend: "cluster", Faults: []string{"none"}}, unexpected: []finding{{}}},
		{trial: trial{Backend: "redis", Faults: []string{overloaded}}, service: &service{}, inconclusive: true},
		{trial: trial{Backend: "etcd", Faults: []string{overloaded}}, service: &service{}},
		{trial: trial{Backend: "s3", Faults: []string{overloaded}}},
	}
	dir := t.TempDir()
	pages := map[string][]string{
		"reference/guarantees.md": {"| no fault | K | K |"},
		"internals/torture.md":    {"2 of 6 trials", " processors, ", "| no fault | leases survive | sentinel |", "callers are served | etcd |"},
	}
	empty := fstest.MapFS{}
	for name := range pages {
		empty[name] = &fstest.MapFile{Data: []byte(tableBegin + tableEnd)}
	}
	if err := os.CopyFS(dir, empty); err != nil {
		t.Fatal(err)
	}
	if err := writeTable(filepath.Join(dir, "reference/guarantees.md"), "0123abcd", results); err != nil {
		t.Fatal(err)
	}
	for name, wanted := range pages {
		page, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range wanted {
			if !strings.Contains(string(page), want) {
				t.Errorf("no %q in %s:\n%s", want, name, page)
			}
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
