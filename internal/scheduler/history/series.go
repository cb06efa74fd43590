package history

import (
	"slices"
	"sort"
	"time"
)

// This file has the Series, which stores any number of ticks with one state in a few bytes.

// Series is ticks that have the same state, and whose gaps repeat. The ticks of "0,10 * * * *" have the steps 10 and 50
// minutes. Without a pattern, a series has one step for each gap, and so at most maxSteps + 1 ticks.
type Series struct {
	State                 // of the first tick. Its Keep is the longest of all
	More  int             `json:"more,omitempty"`  // the number of ticks after the first
	Steps []time.Duration `json:"steps,omitempty"` // between the ticks, in a cycle. It is shared, so it never changes
}

// maxSteps is more than the 45 gaps in a week of "0 9-17 * * 1-5".
const maxSteps = 64

func (s Series) len() int { return s.More + 1 }

func (s Series) last() time.Time { return s.at(s.More) }

// at returns the tick with the index i.
func (s Series) at(i int) time.Time {
	if i == 0 {
		return s.Tick
	}
	cycles, rest := i/len(s.Steps), i%len(s.Steps)
	return s.Tick.Add(time.Duration(cycles)*sum(s.Steps) + sum(s.Steps[:rest]))
}

func sum(steps []time.Duration) (total time.Duration) {
	for _, step := range steps {
		total += step
	}
	return total
}

// isValid reports whether the methods of s can be called. That is not so in a damaged history.
func (s Series) isValid() bool {
	isBad := func(step time.Duration) bool { return step <= 0 }
	if s.More < 0 || len(s.Steps) > maxSteps || slices.ContainsFunc(s.Steps, isBad) {
		return false
	}
	cycle := sum(s.Steps)
	return s.More == 0 || cycle > 0 && time.Duration(s.More/len(s.Steps)) <= maxSpan/cycle
}

// countBefore returns the number of ticks before t.
func (s Series) countBefore(t time.Time) int {
	return sort.Search(s.len(), func(i int) bool { return !s.at(i).Before(t) })
}

func (s Series) has(tick time.Time) bool {
	return !tick.After(s.last()) && s.at(s.countBefore(tick)).Equal(tick)
}

// part returns the ticks from the index start up to, but not including, the index end.
func (s Series) part(start, end int) Series {
	part := Series{State: s.State, More: end - start - 1}
	part.Tick = s.at(start)
	for i := range min(part.More, len(s.Steps)) {
		part.Steps = append(part.Steps, s.Steps[(start+i)%len(s.Steps)])
	}
	return part
}

// split returns s in parts, so that no part has ticks both before one of the cuts and from that cut on.
func (s Series) split(cuts ...time.Time) (parts []Series) {
	starts, last := []int{0, s.len()}, s.last()
	for _, cut := range cuts {
		if cut.After(s.Tick) && !cut.After(last) {
			starts = append(starts, s.countBefore(cut))
		}
	}
	slices.Sort(starts)
	starts = slices.Compact(starts)

	for i, end := range starts[1:] {
		parts = append(parts, s.part(starts[i], end))
	}
	return parts
}

// extend adds a state that follows all ticks of s, and reports whether that was possible.
func (s *Series) extend(next State) bool {
	same := next
	same.Tick, same.Keep = s.Tick, s.Keep
	switch gap := next.Tick.Sub(s.last()); {
	case same != s.State, gap <= 0, next.Tick.Sub(s.Tick) > maxSpan:
		return false
	case s.More > 0 && gap == s.Steps[s.More%len(s.Steps)]:
	case s.More < maxSteps:
		var gaps []time.Duration
		for i := range s.More {
			gaps = append(gaps, s.Steps[i%len(s.Steps)])
		}
		s.Steps = shortestCycle(append(gaps, gap))
	default:
		return false
	}
	s.More++
	s.Keep = max(s.Keep, next.Keep)
	return true
}

// shortestCycle returns the shortest beginning of gaps that gives all of them if it is repeated.
func shortestCycle(gaps []time.Duration) []time.Duration {
	n := 1
	for !slices.Equal(gaps[n:], gaps[:len(gaps)-n]) {
		n++
	}
	return gaps[:n]
}
