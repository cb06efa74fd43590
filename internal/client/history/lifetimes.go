package history

import (
	"cmp"
	"slices"
	"time"
)

// This file remembers how long the records of ticks last. That depends on the plan under which a tick was started, so
// a node cannot compute it after the plan has changed.

// Lifetime says that ticks from First to Last were started whose records last for Keep after the tick.
type Lifetime struct {
	First time.Time     `json:"first,omitzero"`
	Last  time.Time     `json:"last"`
	Keep  time.Duration `json:"ns,omitempty"` // 0: unknown
}

// maxLifetimes bounds the size of a history. A plan has several lifetimes if its ticks are spread unevenly.
const maxLifetimes = 8

// Has reports whether tick is in the range of l.
func (l Lifetime) Has(tick time.Time) bool { return !tick.Before(l.First) && !tick.After(l.Last) }

// union returns a lifetime that covers the ticks of both l and o, and is longer than neither.
func (l Lifetime) union(o Lifetime) Lifetime {
	if o.First.Before(l.First) {
		l.First = o.First
	}
	if o.Last.After(l.Last) {
		l.Last = o.Last
	}
	l.Keep = min(l.Keep, o.Keep)
	return l
}

// Lifetimes returns lifetimes that cover every tick that was started, the shortest first. If h was stored without
// lifetimes, it returns one unknown lifetime for all runs so far.
func (h *History) Lifetimes() []Lifetime {
	runs := h.Ended()
	if h.Running != nil {
		runs = append(runs, *h.Running)
	}
	if len(h.Records) > 0 || len(runs) == 0 {
		return h.Records
	}
	unknown := Lifetime{Last: h.Period.Tick} // Late runs of older ticks may have displaced that of this one.
	for _, r := range runs {
		unknown = unknown.union(Lifetime{Last: r.Tick})
	}
	return []Lifetime{unknown}
}

// AddLifetime notes that tick is started, and that its record lasts for keep. A writer calls it before it adds the run.
func (h *History) AddLifetime(tick time.Time, keep time.Duration) {
	all := h.Lifetimes()
	own := Lifetime{tick.UTC(), tick.UTC(), keep}
	i, found := slices.BinarySearchFunc(all, own, func(a, b Lifetime) int { return cmp.Compare(a.Keep, b.Keep) })
	if found {
		all[i] = all[i].union(own)
	} else {
		all = slices.Insert(all, i, own)
	}
	if last := len(all) - 1; last >= maxLifetimes {
		all[last-1] = all[last-1].union(all[last])
		all = all[:last]
	}
	h.Records = all
}

// ListsRunsOf reports whether a run of tick would still be among the latest runs.
//
// It ignores the runs of a node whose clock was far ahead. They would make every tick seem too old, and no new run would
// ever displace them.
func (h *History) ListsRunsOf(tick, now time.Time) bool {
	runs := h.Ended()
	complete := len(runs) < maxRecent && !h.Period.IsZero() // A history without a period has only the last run.
	runs = slices.DeleteFunc(runs[:min(len(runs), maxRecent)], func(r Run) bool { return isFarAhead(r.Started, now) })
	return complete || len(runs) == 0 || tick.After(runs[len(runs)-1].Started)
}
