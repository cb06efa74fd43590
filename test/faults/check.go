package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// severity classifies findings. A guarantee admits some severities.
type severity int

const (
	unavailable severity = iota // a client waits or fails without a reason, or loses a lease that it should keep
	lockBroken                  // the lock did not protect the resource; the fencing token does
	tokenBroken                 // the fencing token does not protect it either
	never                       // no guarantee admits it
)

// A finding is a violation of a rule.
type finding struct {
	rule     string
	severity severity
	name     string  // of the lock
	from     instant // when it began, if it has a duration
	at       instant // when it was evident
	text     string
}

// A hold is one lease, from its acquisition to its release.
type hold struct {
	record          // the acquisition
	release record  // zero if the holder was killed
	killed  instant // when the holder was killed; 0: never
}

// over returns when the hold was over for its holder.
func (h *hold) over() instant { return cmp.Or(h.release.End, h.killed) }

// A history is the record of a trial.
type history struct {
	trial
	queueDelay time.Duration      // of the backend
	libraries  map[string]string  // by process
	holds      map[string][]*hold // in the order of End
	waits      []record           // all acquisitions, successful or not
	injected   []record
	others     []record // violations that were detected during the trial
	ops        int64
}

func newHistory(t trial, queueDelay time.Duration, all []record) *history {
	h := &history{trial: t, queueDelay: queueDelay, libraries: map[string]string{}, holds: map[string][]*hold{}}
	killed := map[string]instant{}
	type key struct {
		who string
		seq int
	}
	releases := map[key]record{}
	for _, r := range all {
		switch r.Op {
		case opKill:
			killed[r.Who] = r.End
		case opRelease:
			releases[key{r.Who, r.Seq}] = r
		case opClient:
			h.libraries[r.Who] = r.Result
		case opFault:
			h.injected = append(h.injected, r)
		}
	}
	for _, r := range all {
		switch r.Op {
		case opAcquire:
			x := &hold{record: r, release: releases[key{r.Who, r.Seq}], killed: killed[r.process()]}
			h.holds[r.Name] = append(h.holds[r.Name], x)
			h.waits = append(h.waits, r)
			h.ops += 2
		case opFailed:
			h.waits = append(h.waits, r)
			h.ops++
		case opCount:
			h.ops += r.N
		case opLostUpdate, opLateRenewal, opLeftover, opStuck:
			h.others = append(h.others, r)
		}
	}
	for _, holds := range h.holds {
		slices.SortFunc(holds, func(a, b *hold) int { return cmp.Compare(a.End, b.End) })
	}
	return h
}

// describe names the client of a record, with its library.
func (h *history) describe(r record) string {
	return fmt.Sprintf("client %s (%s)", r.Who, h.libraries[r.process()])
}

// rules are the invariants, by name.
var rules = []struct {
	name  string
	check func(h *history) []finding
}{
	{"one holder", exclusion},
	{"one live context", liveContexts},
	{"tokens rise", tokens},
	{"linearizable", linearizable},
	{"no lost wake-up", wakeups},
	{"first come, first served", order},
	{"loss is reported in time", losses},
	{"no lost update", lostUpdates},
	{"no renewal after release", lateRenewals},
	{"leases survive", survival},
	{"clients recover", recovery},
	{"nothing is left behind", leftovers},
	{"no error without a fault", unexplainedErrors},
}

func (h *history) check() (all []finding) {
	for _, r := range rules {
		for _, f := range r.check(h) {
			f.rule = r.name
			all = append(all, f)
		}
	}
	return all
}
