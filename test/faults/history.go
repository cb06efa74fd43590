package main

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// A history is the record of a trial.
type history struct {
	trial
	origin   instant // when the load began; all moments of the programs count from here
	programs []programHistory
	records  []record // by Start

	injected  []record
	delays    []record
	libraries map[int]string          // by client
	killed    map[int]workload.Moment // by client
	roundTrip time.Duration           // the longest delay that is no outage
	stalled   time.Duration           // the largest sum of the stalls of one client
	ops       int64
}

// A programHistory is a program, and what its callers saw.
type programHistory struct {
	program
	history *workload.History
}

// newHistory returns a history without programs.
func newHistory(t trial, records []record) *history {
	h := &history{trial: t, records: records, libraries: map[int]string{}, killed: map[int]workload.Moment{},
		roundTrip: minDelay}
	slices.SortStableFunc(records, func(a, b record) int { return cmp.Compare(a.Start, b.Start) })
	stalled := map[int]time.Duration{}
	for _, r := range records {
		took := r.End.sub(r.Start)
		switch r.Op {
		case opBegin:
			h.origin = r.Start
		case opFault:
			h.injected = append(h.injected, r)
		case opClient:
			h.libraries[r.Client] = r.Result
		case opKill:
			h.killed[r.Client] = r.Start.sub(h.origin)
		case opRenewals:
			h.ops += r.N
		case opStall, opSlowRequest:
			h.delays = append(h.delays, r)
			if took <= t.outageLimit() {
				h.roundTrip = max(h.roundTrip, took)
			}
			if r.Op == opStall {
				stalled[r.Client] += took
				h.stalled = max(h.stalled, stalled[r.Client])
			}
		}
	}
	return h
}

// readHistory merges all journals in a directory.
func readHistory(t trial, dir string) (*history, error) {
	records, err := readRecords(dir)
	if err != nil {
		return nil, err
	}
	h := newHistory(t, records)
	journals := workload.Journals{}
	if err := readFiles(filepath.Join(dir, "*.calls"), journals.Add); err != nil {
		return nil, err
	}
	start := h.origin.time()
	for _, p := range t.programs() {
		merged, err := journals.Merge(p.name, p.Program, start, h.killed)
		if err != nil {
			return nil, err
		}
		h.programs = append(h.programs, programHistory{p, merged})
		h.ops += int64(len(merged.Calls) + len(merged.Leases)) // Each lease is also released.
	}
	return h, nil
}
