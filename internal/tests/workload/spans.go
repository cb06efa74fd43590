package workload

import (
	"cmp"
	"slices"
	"time"
)

// span is the time from one moment to another.
type span struct{ from, to Moment }

func (s span) length() time.Duration { return s.to - s.from }
func (s span) overlaps(o span) bool  { return s.from <= o.to && o.from <= s.to }

// spans is a set of moments.
type spans []span

func (all spans) overlaps(s span) bool { return slices.ContainsFunc(all, s.overlaps) }

// length returns the time that the set covers.
func (all spans) length() (total time.Duration) {
	for _, s := range all.merged() {
		total += s.length()
	}
	return total
}

// merged returns the same set as disjoint spans in order.
func (all spans) merged() spans {
	var merged spans
	for _, s := range slices.SortedFunc(slices.Values(all), func(a, b span) int { return cmp.Compare(a.from, b.from) }) {
		last := len(merged) - 1
		if last >= 0 && s.from <= merged[last].to {
			merged[last].to = max(merged[last].to, s.to)
		} else if s.length() >= 0 {
			merged = append(merged, s)
		}
	}
	return merged
}

// without returns the parts of all that are not in removed.
func (all spans) without(removed spans) spans {
	var rest spans
	removed = removed.merged()
	for _, s := range all.merged() {
		for _, r := range removed {
			if !r.overlaps(s) {
				continue
			}
			if r.from > s.from {
				rest = append(rest, span{s.from, r.from})
			}
			s.from = r.to
		}
		if s.length() > 0 {
			rest = append(rest, s)
		}
	}
	return rest
}

// after returns what remains of each span without its first d.
func (all spans) after(d time.Duration) spans {
	var rest spans
	for _, s := range all {
		if s.length() > d {
			rest = append(rest, span{s.from + d, s.to})
		}
	}
	return rest
}
