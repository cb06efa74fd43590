package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// slack is what the machine may add to any time limit. A busy one may add more: see adaptiveSlack.
const slack = 3 * time.Second

// adaptiveSlack returns the slack for this history. The 90th percentile of the releases that reached the backend shows
// how slow the machine was, and a wake-up may take many such steps.
func (h *history) adaptiveSlack() time.Duration {
	var took []time.Duration
	for _, holds := range h.holds {
		for _, x := range holds {
			if d := x.release.End.sub(x.release.Start); x.release.Result == outcomeOK && d > 50*time.Microsecond {
				took = append(took, d)
			}
		}
	}
	if len(took) == 0 {
		return slack
	}
	slices.Sort(took)
	return max(slack, 30*took[len(took)*9/10])
}

// wakeups checks that no client waits for a free lock for longer than the slack, plus a TTL after a disruption.
func wakeups(h *history) (found []finding) {
	slack := h.adaptiveSlack()
	for _, w := range h.waits {
		if w.End.sub(w.Start) < slack || w.Result == outcomeUnsupported {
			continue
		}
		free := w.Start         // the end of the spans so far
		disrupted := instant(0) // the last time that a client died or was unreachable
		report := func(until instant) {
			limit := slack
			if free.sub(disrupted) < h.TTL+h.queueDelay+slack { // Dead waiters may still be queued.
				limit += h.TTL + h.queueDelay
			}
			if d := until.sub(free); d > limit {
				found = append(found, finding{severity: unavailable, name: w.Name, from: free, at: until,
					text: fmt.Sprintf("%s waited for %v while the lock was free", h.describe(w),
						d.Round(time.Millisecond))})
			}
		}
		for _, s := range h.spans(w) {
			if s.from >= w.End {
				break
			}
			if s.from > free {
				report(s.from)
			}
			if free = max(free, s.to); s.disrupted {
				disrupted = max(disrupted, s.to)
			}
		}
		if free < w.End {
			report(w.End)
		}
	}
	return found
}

// A span is a time in which a waiter cannot expect the lock.
type span struct {
	from, to  instant
	disrupted bool // the next grant may take a TTL
}

// spans returns a waiter's spans in order: others hold the lock, or a fault keeps it from the backend.
func (h *history) spans(w record) (all []span) {
	for _, x := range h.holds[w.Name] {
		if x.End < w.End && x.over() > w.Start {
			all = append(all, span{x.End, x.over(), x.killed != 0 || x.release.Result != outcomeOK})
		}
	}
	for _, f := range h.injected {
		switch {
		case f.End.add(h.TTL+h.queueDelay+slack) < w.Start:
		case f.Who == "" || f.Who == w.process():
			all = append(all, span{f.Start, f.End, true})
		default: // The affected client may be next in the queue.
			all = append(all, span{f.Start, f.Start, true}, span{f.End, f.End, true})
		}
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	return all
}

// order checks that a fair lock serves a waiter before one that arrived clearly later, unless a fault intervened.
func order(h *history) (found []finding) {
	slack := h.adaptiveSlack()
	for name, holds := range h.holds {
		if !kindOf(name).fair {
			continue
		}
		for i, b := range holds {
			for _, a := range holds[i+1:] {
				if a.Start.add(slack) < b.Start && !h.disturbed(a.Start, a.End) {
					found = append(found, finding{severity: never, name: name, from: a.Start, at: a.End,
						text: fmt.Sprintf("client %s came %v before %s and was served after it",
							a.Who, b.Start.sub(a.Start).Round(time.Millisecond), b.Who)})
				}
				if a.Start > b.End {
					break
				}
			}
		}
	}
	return found
}

func (h *history) disturbed(from, to instant) bool {
	return slices.ContainsFunc(h.injected, func(f record) bool { return f.Start < to && f.End.add(h.TTL) > from })
}

// leftovers reports what checkLeftovers recorded.
func leftovers(h *history) (found []finding) {
	for _, r := range h.others {
		if r.Op == opLeftover {
			found = append(found, finding{severity: never, name: r.Name, at: r.End, text: r.Result})
		}
	}
	return found
}

// quickFailure is shorter than any timeout of pawl's, so a slow machine does not explain a failure within it.
const quickFailure = 400 * time.Millisecond

// unexplainedErrors checks that no call fails quickly without a fault, and that no fault is reported as ErrMismatch.
func unexplainedErrors(h *history) (found []finding) {
	for _, w := range h.waits {
		known := w.Result == "" || w.Result == outcomeHeld || w.Result == outcomeUnsupported
		if !known && (len(h.injected) == 0 && w.End.sub(w.Start) < quickFailure || w.Result == outcomeMismatch) {
			found = append(found, finding{severity: never, name: w.Name, at: w.End,
				text: h.describe(w) + ": " + w.Result})
		}
	}
	return found
}

// survival checks that no lease is lost if all faults of the trial are lossless.
func survival(h *history) (found []finding) {
	if slices.ContainsFunc(h.faults(), func(f fault) bool { return !f.lossless }) {
		return nil
	}
	for name, holds := range h.holds {
		for _, x := range holds {
			if x.release.Result == outcomeLost {
				found = append(found, finding{severity: unavailable, name: name, from: x.End, at: x.release.Start,
					text: fmt.Sprintf("%s lost its lease after %v", h.describe(x.record),
						x.release.Start.sub(x.End).Round(time.Millisecond))})
			}
		}
	}
	return found
}

// recovery checks that every client can acquire a free name after the faults.
func recovery(h *history) (found []finding) {
	for _, r := range h.others {
		if r.Op == opStuck {
			found = append(found, finding{severity: unavailable, name: r.Name, at: r.End,
				text: h.describe(r) + ": " + r.Result})
		}
	}
	return found
}
