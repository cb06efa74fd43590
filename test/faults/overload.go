package main

// The check of idle locks tolerates more idleness than an overload lasts. So the overload trial counts the callers that
// each lock serves once its queue is full. A lock that then serves its oldest waiter finishes nobody's work.

import (
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

const (
	// overloadTimeout is the time that a caller has for its wait and its work.
	overloadTimeout = 1500 * time.Millisecond
	// overloadBuildUp is when counting begins. At four times the rate that a lock serves, the wait in order of arrival
	// reaches overloadTimeout after 2 s.
	overloadBuildUp = 2500 * time.Millisecond
	// timePerCaller is how often each lock must serve a caller. That is a tenth of the rate that the work allows.
	timePerCaller = 200 * time.Millisecond
	// requestsPerCaller replaces timePerCaller on a slow backend: a handover takes up to three, and All needs two.
	requestsPerCaller = 6
	// hopelessRequest is the time of a request at which one handover takes half of a caller's time. The guarantee of
	// progress does not cover such a backend.
	hopelessRequest = overloadTimeout / 2 / 3
	// manySlowRequests is how many slow requests make a backend count as slow.
	manySlowRequests = 100
)

// A service is how many callers finished their work while the queues of an overload were full.
type service struct {
	served   map[string]int // by the name of the call's first lock
	required int            // of each lock; 0: the machine was too slow to require any
}

// service counts the served callers. It returns nil unless an overload is the only fault, since others may stop a lock.
// It also does where the traits allow a waiter to poll later than these callers time out.
func (h *history) service() *service {
	if !slices.Equal(h.Faults, []string{overloaded}) || len(h.Steps) == 0 || h.backend().traits.Poll > overloadTimeout {
		return nil
	}
	from := h.Steps[0].At + overloadBuildUp
	to := h.Steps[0].At + h.Steps[0].For
	s := &service{served: map[string]int{}, required: h.requiredBetween(from, to)}
	for _, p := range h.programs {
		if p.name != overloadProgram {
			continue
		}
		for _, c := range p.history.Calls {
			finished := func(l *workload.Lease) bool { return l.Finished && from <= l.Granted && l.Granted < to }
			if slices.ContainsFunc(c.Leases, finished) {
				s.served[c.Step.Locks[0].Name]++
			}
		}
	}
	return s
}

// requiredBetween returns how many callers each lock must serve in that time, at the speed of this machine.
func (h *history) requiredBetween(from, to workload.Moment) int {
	request := h.slowRequestTime()
	if request > hopelessRequest {
		return 0
	}
	usable := to - from - h.stalledBetween(from, to)
	return int(usable / max(timePerCaller, requestsPerCaller*request))
}

// slowRequestTime returns the median time of the slow requests, or zero if there were few.
func (h *history) slowRequestTime() time.Duration {
	var times []time.Duration
	for _, r := range h.delays {
		if r.Op == opSlowRequest {
			times = append(times, r.End.sub(r.Start))
		}
	}
	if len(times) < manySlowRequests {
		return 0
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// stalledBetween returns for how long at least one client did not run.
func (h *history) stalledBetween(from, to workload.Moment) (total time.Duration) {
	for _, r := range h.delays {
		start := max(r.Start.sub(h.origin), from)
		end := min(r.End.sub(h.origin), to)
		if r.Op == opStall && start < end {
			total += end - start
			from = end
		}
	}
	return total
}

// findings returns one for each lock that served too few callers.
func (s *service) findings() (all []finding) {
	for _, step := range overloadSteps(0) {
		if served := s.served[step.Locks[0].Name]; served < s.required {
			all = append(all, finding{check: checkServed, severity: unavailable, program: overloadProgram,
				text: fmt.Sprintf("%v served %d callers with a full queue, want %d", step.Locks, served, s.required)})
		}
	}
	return all
}

func (s *service) String() string {
	var counts []int
	for _, step := range overloadSteps(0) {
		counts = append(counts, s.served[step.Locks[0].Name])
	}
	return fmt.Sprintf("served %v callers, %d required", counts, s.required)
}
