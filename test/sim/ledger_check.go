package sim

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// checkHolds compares the leases that callers had with the holds that their drivers granted. The run has ended.
func (w *world) checkHolds(history *workload.History) []workload.Violation {
	if history.Aborted != nil {
		return nil
	}
	used := map[*hold]bool{}
	for _, lease := range history.Leases {
		h := w.ledgerOf(lease.Call.Process).holdOf(lease)
		used[h] = true
		if problem := h.judge(lease); problem != "" {
			return violation("hold", "%v %s", lease, problem)
		}
	}
	for _, l := range w.ledgers {
		for _, id := range slices.Sorted(maps.Keys(l.holds)) {
			h := l.holds[id][0]
			isTick := strings.Contains(h.request.Name, "@") // callers do not see its lease
			if h.kept && !used[h] && !isTick && !l.recordsAfterLoss(h, history) {
				return violation("hold", "%v keeps %s after its release, although no caller has had it", l.process, id)
			}
		}
	}
	return nil
}

// recordsAfterLoss reports whether h can be the hold with which a Once records the result of a lease that it has lost.
func (l *ledger) recordsAfterLoss(h *hold, history *workload.History) bool {
	return h.request.Kind == driver.Once && slices.ContainsFunc(history.Leases, func(lease *workload.Lease) bool {
		c := lease.Call
		return c.Process == l.process && l.holdOf(lease).request.Name == h.request.Name &&
			lease.Done < h.granted && (errors.Is(c.Err, pawl.ErrLost) || errors.Is(c.Err, pawl.ErrUnknown))
	})
}

func violation(check, format string, args ...any) []workload.Violation {
	return []workload.Violation{{Check: check, Text: fmt.Sprintf(format, args...)}}
}

func (w *world) ledgerOf(p *workload.Process) *ledger {
	return w.ledgers[slices.IndexFunc(w.ledgers, func(l *ledger) bool { return l.process == p })]
}

// holdOf returns nil if the driver has granted no hold for the lease.
func (l *ledger) holdOf(lease *workload.Lease) *hold {
	for _, h := range slices.Backward(l.holds[lease.Hold]) {
		if h.granted < lease.Granted {
			return h
		}
	}
	return nil
}

// judge returns what is wrong with a lease on h, or "". h may be nil.
func (h *hold) judge(lease *workload.Lease) string {
	if h == nil || h.request.Name != lease.Name {
		return "has a hold that was never granted"
	}
	outermost := len(lease.Call.Outer) == 0
	r, g := h.request, h.grant
	switch {
	case !h.attached && (lease.Token < g.Token || lease.Token >= g.Token+int64(g.Span)):
		return fmt.Sprintf("is outside the %d tokens from %d that were reserved", g.Span, g.Token)
	case outermost && (r.Kind != driver.KindOf(string(lease.Kind)) || r.Permits != max(lease.Weight, 1)):
		return fmt.Sprintf("uses a hold of the kind %v with %d permits", r.Kind, r.Permits)
	case h.ended != 0 && h.ended < lease.Done:
		return fmt.Sprintf("is at work at %v, when its hold is released", h.ended)
	case lease.Lost != "" && h.renewed > lease.Invalid+sameInstant:
		return fmt.Sprintf("is lost, and is renewed at %v", h.renewed)
	case outermost && lease.Call.Step.NoKeepalive && h.renewed != 0:
		return "is renewed in spite of NoKeepalive"
	}
	return ""
}

// leak describes what the client of l still has although it is open and idle, or returns "".
func (l *ledger) leak() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(l.places)) {
		p, h := l.places[id], l.latestLocked(id)
		waited := p.queuedAt != 0 && h == nil
		owed := p.inDoubt && (h == nil || h.ended != 0)
		if (waited || owed) && !p.left {
			return "a place that it has not left: " + id
		}
	}

	// No exported method shows the state of a client.
	core := reflect.ValueOf(l.process.Client()).Elem().FieldByName("core").Elem()
	queues := core.FieldByName("queues").Len()
	holds := core.FieldByName("timers").FieldByName("holds").Len() + core.FieldByName("unreleased").Len()
	cleanups := core.FieldByName("cleanups").FieldByName("byID").Len()
	tasks := core.FieldByName("tasks").FieldByName("n").Int()
	releases := core.FieldByName("releases").FieldByName("byName").Len()
	if queues+holds+cleanups+releases > 0 || tasks != 0 {
		return fmt.Sprintf("%d queues, %d holds, %d cleanups, %d pending releases and %d tasks", queues, holds, cleanups, releases, tasks)
	}
	return ""
}
