// Package plan computes with the plans of scheduled jobs, for packages pawl and cronlock.
package plan

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// Plan is pawl.Plan.
type Plan interface {
	Next(t time.Time) time.Time
}

// UnplannedKey is a context key. It marks the acquisition of a plain mutex for a job whose plan only another scheduler
// knows, so that its events count as scheduled, and Unlock waits for its release.
type UnplannedKey struct{}

// Every is the plan of a fixed period. Its ticks are multiples of the period since the year 1, in UTC, so they are the
// same on every node. A period that is not positive has no ticks.
type Every time.Duration

// Next returns the first tick after t.
func (e Every) Next(t time.Time) time.Time {
	if e <= 0 {
		return time.Time{}
	}
	return t.UTC().Truncate(time.Duration(e)).Add(time.Duration(e))
}

// Single is the plan of one tick.
type Single time.Time

// Next returns the tick if it is after t.
func (s Single) Next(t time.Time) time.Time {
	if tick := time.Time(s); tick.After(t) {
		return tick
	}
	return time.Time{}
}

// ErrStuck is the error of a plan that would repeat one tick for ever.
var ErrStuck = errors.New("the plan's Next does not return a time after its argument")

// Resolve returns a plan with the same ticks on every node, or an error that says why p cannot have them. A plan that
// adds a constant delay to its argument counts from each node's start; it becomes Every of that delay.
func Resolve(p Plan, now time.Time) (Plan, error) {
	if p == nil {
		return nil, errors.New("the plan is nil")
	}
	if e, ok := p.(Every); ok {
		if period := time.Duration(e); period < time.Millisecond {
			return nil, fmt.Errorf("a period of %v: at least 1ms", period)
		}
		return p, nil
	}

	first := p.Next(now)
	switch {
	case first.IsZero():
		return p, nil
	case p.Next(now).IsZero(): // it returns its only tick from the first call
		return Single(first), nil
	case !first.After(now):
		return nil, ErrStuck
	case p.Next(now.Add(first.Sub(now) / 2)).Equal(first):
		return p, nil
	}

	second := p.Next(first)
	if delay := second.Sub(first); p.Next(second).Sub(second) == delay {
		return Resolve(Every(delay), now)
	}
	return nil, errors.New("the plan's ticks depend on when Next is called, so each node would have its own")
}

// Last returns the latest tick of p that is not after now, or the zero time if there is none in the last ten years.
func Last(p Plan, now time.Time) time.Time {
	if e, ok := p.(Every); ok && e > 0 {
		return now.UTC().Truncate(time.Duration(e))
	}
	for back := time.Second; back < 20*365*24*time.Hour; back *= 2 {
		tick := p.Next(now.Add(-back))
		if tick.IsZero() || tick.After(now) {
			continue
		}
		for next := p.Next(tick); next.After(tick) && !next.After(now); next = p.Next(tick) {
			tick = next
		}
		return tick
	}
	return time.Time{}
}

// Format returns a tick as it is stored, also in names.
func Format(tick time.Time) string { return tick.UTC().Format(time.RFC3339Nano) }

// Local returns a tick as it appears in messages: in the zone of the process, as the times in logs do.
func Local(tick time.Time) string { return tick.Local().Format(time.RFC3339Nano) }

// InZoneOfRun returns tick in the zone in which p computes it for a node of this process, whatever zone it has now.
func InZoneOfRun(p Plan, tick time.Time) time.Time {
	p = In(p, time.Local)
	computed := p.Next(tick.Add(-1))
	if computed.IsZero() { // It is a tick of an earlier plan, and p has ended.
		computed = Last(p, tick)
	}
	return tick.In(computed.Location())
}

// MaxClockSkew is how far the clocks of a job's nodes may differ.
const MaxClockSkew = time.Hour

// Has reports whether t is a tick of p.
func Has(p Plan, t time.Time) bool { return !t.IsZero() && p.Next(t.Add(-1)).Equal(t) }

// maxCount bounds the time that Count takes. It is more than a week of minutes.
const maxCount = 20_000

// Count returns the number of ticks from the tick first to the tick last. Unless p is Every, it stops at maxCount.
func Count(p Plan, first, last time.Time) int {
	if e, ok := p.(Every); ok && e > 0 {
		return int(last.Sub(first)/time.Duration(e)) + 1
	}
	n := 1
	for tick := first; !tick.IsZero() && tick.Before(last) && n < maxCount; tick = p.Next(tick) {
		n++
	}
	return n
}

// After returns the first n ticks of p that are after t and not after limit.
func After(p Plan, t, limit time.Time, n int) (ticks []time.Time) {
	for next := p.Next(t); len(ticks) < n && next.After(t) && !next.After(limit); next = p.Next(t) {
		ticks, t = append(ticks, next), next
	}
	return ticks
}

// ShortestGap returns the shortest of the given number of gaps between the ticks of p after from. It is the longest
// duration if there are none.
func ShortestGap(p Plan, from time.Time, gaps int) time.Duration {
	shortest, tick := time.Duration(math.MaxInt64), p.Next(from)
	for range gaps {
		next := p.Next(tick)
		if tick.IsZero() || !next.After(tick) {
			break
		}
		shortest = min(shortest, next.Sub(tick))
		tick = next
	}
	return shortest
}

// In returns p for a node in the zone loc, whatever zone the argument of Next has. Stored ticks are in UTC.
func In(p Plan, loc *time.Location) Plan {
	switch p.(type) {
	case Every, Single:
		return p
	}
	return inZone{p, loc}
}

type inZone struct {
	plan Plan
	loc  *time.Location
}

func (z inZone) Next(t time.Time) time.Time { return z.plan.Next(t.In(z.loc)) }

// Cron is the plan of a cron expression, which cronlock has parsed.
type Cron struct {
	Plan
	Expression string         // without its zone
	Zone       *time.Location // time.Local means the zone of Next's argument
}

// AmbiguousError is the error of cronlock for an expression whose days cron and robfig/cron combine differently.
type AmbiguousError struct {
	Advice string
	Plan   Cron // with the days of robfig/cron
}

func (e *AmbiguousError) Error() string { return e.Advice }

// Describe returns the expression of p, and the name of the time zone that its ticks are in. Each is empty if it is not
// known, and a fixed period has no zone. Unless p is a result of In, the node's zone is that of now.
func Describe(p Plan, now time.Time) (expression, zone string) {
	switch p := p.(type) {
	case inZone:
		return Describe(p.plan, now.In(p.loc))
	case Every:
		return "@every " + shortDuration(time.Duration(p)), ""
	case Cron:
		if p.Zone == time.Local {
			return p.Expression, ZoneName(now.Location())
		}
		return p.Expression, ZoneName(p.Zone)
	}
	return "", ""
}

// shortDuration is d.String() without zeros at its end: 1h, not 1h0m0s.
func shortDuration(d time.Duration) string {
	switch {
	case d%time.Hour == 0:
		return strings.TrimSuffix(d.String(), "0m0s")
	case d%time.Minute == 0:
		return strings.TrimSuffix(d.String(), "0s")
	}
	return d.String()
}
