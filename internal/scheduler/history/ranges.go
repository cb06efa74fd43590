package history

import (
	"cmp"
	"time"
)

// This file has the Range, with which an operator's action names any number of ticks.

// Range names the ticks from Tick to Last whose last attempt is Attempt. So it ceases to name a tick that has had another run.
type Range struct {
	Tick    time.Time `json:"tick"`
	Last    time.Time `json:"last,omitzero"` // zero: Tick
	Attempt int       `json:"attempt"`
	At      time.Time `json:"at,omitzero"` // the time of a request
}

// rangeOf returns the range of the ticks of g.
func rangeOf(g Group, at time.Time) Range {
	r := Range{Tick: g.Tick, Attempt: g.Attempt, At: at.UTC()}
	if g.Len() > 1 {
		r.Last = g.Last()
	}
	return r
}

// end returns the first time after the range.
func (r Range) end() time.Time { return cmp.Or(r.Last, r.Tick).Add(1) }

// Ranges do not overlap.
type Ranges []Range

// find returns the range that names s, or nil.
func (all Ranges) find(s Status) *Range {
	for i, r := range all {
		if r.Attempt == s.Attempt && !s.Tick.Before(r.Tick) && s.Tick.Before(r.end()) {
			return &all[i]
		}
	}
	return nil
}

// without returns new ranges that name no tick of g, whatever its attempt.
func (all Ranges) without(g Group) (rest Ranges) {
	cut := rangeOf(g, time.Time{})
	for _, r := range all {
		if !r.end().After(cut.Tick) || !r.Tick.Before(cut.end()) {
			rest = append(rest, r)
			continue
		}
		if r.Tick.Before(cut.Tick) {
			rest = append(rest, Range{r.Tick, cut.Tick.Add(-1), r.Attempt, r.At})
		}
		if r.end().After(cut.end()) {
			rest = append(rest, Range{cut.end(), r.Last, r.Attempt, r.At})
		}
	}
	return rest
}

// rebuilt returns the fewest ranges that name the same ticks of groups, as far as applies is true for those. It joins only
// neighbours in the backlog: a range must not include a tick with another attempt, which may reach its attempt later. A tick
// of the States gets a range of its own, which is all that a node of f8cb0de3 reads.
func (all Ranges) rebuilt(groups []Group, applies func(Status) bool) (result Ranges) {
	canJoin := false
	for _, g := range groups {
		named := all.find(g.Status)
		if named == nil || !applies(g.Status) {
			canJoin = false
			continue
		}

		isInBacklog := !g.series.Tick.IsZero()
		if i := len(result) - 1; canJoin && isInBacklog && result[i].Attempt == g.Attempt && result[i].At.Equal(named.At) {
			result[i].Last = g.Last()
		} else {
			result = append(result, rangeOf(g, named.At))
		}
		canJoin = isInBacklog
	}
	return result
}
