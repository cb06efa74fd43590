package main

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// The figures of a scenario. Their unit of time is the mean round trip of the same run.
const (
	figureServed  = "served"       // callers that finished their work, in roundTripsPerSecond round trips
	figureErrors  = "errors"       // errors other than ErrHeld and the caller's own cancellation
	figureUse     = "use"          // the percentage of the time in which a caller worked under the lock
	figureP99     = "p99 wait"     // of a call of Lock
	figureShare   = "least share"  // the acquisitions of the least served process, relative to an equal share
	figureLongest = "longest wait" // of any process, from one of its leases to the next; infinite if it had none
	figureFirst   = "single wait"  // the same for the first process
	figureAll     = "all served"   // from the first call until the last process first gets the lock, including the warm-up
	figureRTT     = "round trip"   // in milliseconds
)

// roundTripsPerSecond is how many round trips a second has if the relay's delay is all that they take.
const roundTripsPerSecond = float64(time.Second / (2 * defaultDelay))

// A lockCall is one call of Lock, and the work that followed it.
type lockCall struct {
	process         int
	began, returned time.Time
	held            time.Duration // how long the caller worked; 0 if Lock failed
	served          bool          // the work was finished
	overlapped      bool          // another caller was working
}

// A loadLog has the calls of one run of a scenario, including those of the warm-up.
type loadLog struct {
	processes int
	from, to  time.Time // the measurement
	calls     []lockCall
	failures  []error
}

func (l *loadLog) hasTwoHolders() bool {
	return slices.ContainsFunc(l.calls, func(c lockCall) bool { return c.overlapped })
}

// served returns the calls that acquired the lock during the measurement and finished their work, oldest first.
func (l *loadLog) served() []lockCall {
	calls := slices.DeleteFunc(slices.Clone(l.calls), func(c lockCall) bool {
		return !c.served || c.returned.Before(l.from) || c.returned.After(l.to)
	})
	slices.SortFunc(calls, func(a, b lockCall) int { return a.returned.Compare(b.returned) })
	return calls
}

func (l *loadLog) figures() figures {
	never := math.Inf(1)
	found := figures{figureErrors: float64(len(l.failures)), figureServed: 0, figureUse: 0, figureShare: 0,
		figureP99: never, figureLongest: never, figureFirst: never, figureAll: never}
	served := l.served()
	if len(served) == 0 {
		return found
	}
	var worked time.Duration
	byProcess := make([][]lockCall, l.processes)
	for _, c := range served {
		worked += c.held
		byProcess[c.process] = append(byProcess[c.process], c)
	}
	rtt := worked / time.Duration(len(served))
	use := float64(worked) / float64(l.to.Sub(l.from))
	var shares, waits []float64
	for _, calls := range byProcess {
		shares = append(shares, float64(len(calls)*l.processes)/float64(len(served)))
		waits = append(waits, l.longestWait(calls, rtt))
	}
	found[figureRTT] = roundTrips(rtt, time.Millisecond)
	found[figureServed] = use * roundTripsPerSecond
	found[figureUse] = 100 * use
	found[figureP99] = roundTrips(l.p99Wait(), rtt)
	found[figureShare] = slices.Min(shares)
	found[figureLongest] = slices.Max(waits)
	found[figureFirst] = waits[0]
	found[figureAll] = l.allServedAfter(rtt)
	return found
}

// p99Wait includes the calls that the end of the run cancelled, so that it does not hide callers that starve.
func (l *loadLog) p99Wait() time.Duration {
	var waits []time.Duration
	for _, c := range l.calls {
		if !c.returned.Before(l.from) {
			waits = append(waits, c.returned.Sub(c.began))
		}
	}
	slices.Sort(waits)
	return waits[len(waits)*99/100]
}

// longestWait returns the longest part of the measurement in which none of the calls held the lock, in round trips.
func (l *loadLog) longestWait(calls []lockCall, rtt time.Duration) float64 {
	if len(calls) == 0 {
		return math.Inf(1)
	}
	var longest time.Duration
	released := l.from
	for _, c := range calls {
		longest = max(longest, c.returned.Sub(released))
		released = c.returned.Add(c.held)
	}
	return roundTrips(max(longest, l.to.Sub(released)), rtt)
}

// allServedAfter returns the time from the first call until the last process was first served, in round trips.
func (l *loadLog) allServedAfter(rtt time.Duration) float64 {
	start := slices.MinFunc(l.calls, func(a, b lockCall) int { return a.began.Compare(b.began) }).began
	first := slices.Repeat([]float64{math.Inf(1)}, l.processes)
	for _, c := range l.calls {
		if c.served {
			first[c.process] = min(first[c.process], roundTrips(c.returned.Sub(start), rtt))
		}
	}
	return slices.Max(first)
}

// formatFigure formats a figure of a scenario.
func formatFigure(name string, x float64) string {
	switch {
	case math.IsInf(x, 1):
		return "starved"
	case name == figureShare:
		return fmt.Sprintf("%.2f", x)
	case name == figureUse:
		return fmt.Sprintf("%.0f %%", x)
	}
	return fmt.Sprintf("%.0f", x)
}
