package main

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// The checks know no faults, only their effects. A slow machine has effects too, which the clients measure: a long
// delay is an outage, and the longest of the others sets the time that the checks allow for a round trip.

const (
	// slack is what the machine may add to any time limit without being noticed.
	slack = 2 * time.Second
	// minDelay is the shortest delay that a client records.
	minDelay = 40 * time.Millisecond
)

// outageLimit is the delay from which a request may time out, or a renewal come too late.
func (t trial) outageLimit() time.Duration {
	limit := min(t.TTL/8, 600*time.Millisecond)
	if t.backend().traits.Quorum {
		nodeTimeout := max(t.TTL/20, 250*time.Millisecond) // the default of package redlock
		return min(limit, nodeTimeout)
	}
	return limit
}

// losesHolds reports whether the backend may end holds early under a fault of the trial.
func (t trial) losesHolds() bool { return slices.ContainsFunc(t.faults(), t.backend().losesHolds) }

func (b backend) losesHolds(f fault) bool { return b.guaranteeFor(f).weak() && !f.client }

func (h *history) disturbance(effect workload.Effect, r record) *workload.Disturbance {
	return &workload.Disturbance{Effect: effect, From: r.Start.sub(h.origin), To: r.End.sub(h.origin)}
}

// outages returns the effects that cannot end a hold early.
func (h *history) outages() []*workload.Disturbance {
	var all []*workload.Disturbance
	for _, r := range h.injected {
		f, _ := findFault(r.Name)
		if !f.reachable {
			all = append(all, h.disturbance(workload.Unreachable, r))
		}
		if f.effect == workload.Denied || f.effect == workload.MemberEmptied && h.backend().traits.Quorum {
			all = append(all, h.disturbance(f.effect, r))
		}
	}
	return append(all, h.delaysOver(h.outageLimit())...)
}

// delaysOver returns the outages that the longer delays amount to.
func (h *history) delaysOver(limit time.Duration) []*workload.Disturbance {
	var all []*workload.Disturbance
	for _, r := range h.delays {
		if r.End.sub(r.Start) <= limit {
			continue
		}
		d := h.disturbance(workload.Unreachable, r)
		if last := len(all) - 1; last >= 0 && d.From <= all[last].To {
			all[last].To = max(all[last].To, d.To)
		} else {
			all = append(all, d)
		}
	}
	return all
}

// allEffects adds to the outages what can end a hold early or late.
func (h *history) allEffects() []*workload.Disturbance {
	all := h.outages()
	b := h.backend()
	for _, r := range h.injected {
		f, _ := findFault(r.Name)
		switch {
		case f.effect == workload.ClockStepped:
			d := h.disturbance(f.effect, r)
			d.Amount = 2 * h.TTL
			all = append(all, d)
		case f.effect == workload.DataLost && (b.coarseTokens || h.tokensLeadClock()):
			all = append(all, h.disturbance(f.effect, r))
		case b.losesHolds(f): // Unlike DataLost, this does not excuse a token that falls.
			all = append(all, h.disturbance(workload.ForceReleased, r))
		}
	}
	return all
}

// tokensLeadClock reports whether the servers' clocks are set back in the trial, so that a counter can be lost while it
// is ahead of them. The guarantees allow tokens to fall then.
func (t trial) tokensLeadClock() bool { return slices.Contains(t.Faults, clockBack) }

// causesOfLoss returns what may cost a lease. If all faults of the trial are lossless, only a slow machine may. A slow
// request is no evidence of that, because it may be the mistake that loses the lease.
func (h *history) causesOfLoss() []*workload.Disturbance {
	if h.starved() || slices.ContainsFunc(h.faults(), func(f fault) bool { return !f.lossless }) {
		return h.allEffects()
	}
	return nil
}

// starved reports whether the machine was too slow to keep leases alive: clients stalled, requests were slow before any
// fault, or a planned failover, during which writes are refused, took long.
func (h *history) starved() bool {
	slowFailover := func(r record) bool { return r.Name == addressMoved && r.End.sub(r.Start) > h.TTL/3 }
	slowAnyway := func(r record) bool {
		return r.End.sub(r.Start) > h.outageLimit() && (len(h.injected) == 0 || r.End < h.injected[0].Start)
	}
	return h.stalled > h.TTL/6 || slices.ContainsFunc(h.injected, slowFailover) || slices.ContainsFunc(h.delays, slowAnyway)
}

// inconclusive reports whether the trial supports no claim about progress or the survival of leases. Where clients are
// paused on purpose, their stalls say nothing about the machine.
func (h *history) inconclusive() bool {
	if slices.Contains(h.Faults, clientPaused) {
		return false
	}
	if s := h.service(); s != nil && s.required == 0 {
		return true
	}
	// If no fault makes the backend unreachable, one long delay excuses idleness that the trial should have excluded.
	reachable := !slices.ContainsFunc(h.faults(), func(f fault) bool { return !f.reachable })
	return h.starved() || reachable && len(h.delaysOver(h.outageLimit())) > 0
}

// discountStalls forgets that a context was seen live just after a stall of its process. The timer that cancels it is
// then only one of many goroutines that are due. After a pause, the guarantees allow it a second.
func (h *history) discountStalls(leases []*workload.Lease) {
	for _, r := range slices.Backward(h.delays) {
		if r.Op != opStall {
			continue
		}
		from := r.Start.sub(h.origin)
		to := r.End.sub(h.origin) + min(4*r.End.sub(r.Start), time.Second)
		for _, l := range leases {
			if l.Call.Process.Slot == r.Client && from < l.Live && l.Live <= to {
				l.Live = from
			}
		}
	}
}
