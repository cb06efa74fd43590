package cronlock

import (
	"strings"
	"time"
)

// zoned is a cron schedule in a time zone whose clocks may change. robfig/cron loses and repeats ticks at such changes,
// so it only computes readings of a wall clock, on a calendar without changes.
type zoned struct {
	calendar *calendar      // a pointer, so that plans can be compared
	loc      *time.Location // time.Local means the zone of Next's argument, as in package cron

	isRealTime bool // see followsRealTime
}

// followsRealTime reports whether an expression is due whenever the clocks show one of its times, as cron decides that: by
// a star at the beginning of the minute or the hour. robfig/cron reads "?" as a star.
func followsRealTime(fields []string) bool {
	if len(fields) == 1 {
		return fields[0] == "@hourly"
	}
	return strings.ContainsAny(fields[0][:1]+fields[1][:1], "*?")
}

func (z zoned) Next(t time.Time) time.Time {
	loc := z.loc
	if loc == time.Local {
		loc = t.Location()
	}
	next := z.nextReached
	if z.isRealTime {
		next = z.nextShown
	}
	tick := next(t.In(loc))
	if tick.IsZero() {
		return time.Time{}
	}
	return tick.In(t.Location())
}

// nextReached returns the first instant after t at which the clocks first reach or pass a reading that is due.
func (z zoned) nextReached(t time.Time) time.Time {
	for reading := z.calendar.Next(readingAt(t)); !reading.IsZero(); reading = z.calendar.Next(reading) {
		if tick := firstReached(reading, t.Location()); tick.After(t) {
			return tick
		}
	}
	return time.Time{}
}

// nextShown returns the first instant after t at which the clocks show a reading that is due. It tries the zone's
// periods in order.
func (z zoned) nextShown(t time.Time) time.Time {
	for from := t.Add(1); ; from = periodEnd(from) {
		reading := z.calendar.Next(readingAt(from).Add(-1))
		if reading.IsZero() {
			return time.Time{}
		}
		if tick, ok := inPeriod(reading, from); ok {
			return tick
		}
	}
}

// firstReached returns the first instant at which the clocks in loc show reading or a later time.
func firstReached(reading time.Time, loc *time.Location) time.Time {
	// No zone is a day ahead of UTC. Try the zone's periods in order from then on.
	for from := reading.Add(-24 * time.Hour).In(loc); ; from = periodEnd(from) {
		if reading.Before(readingAt(from)) { // The clocks skipped it at the start of this period.
			return from
		}
		if at, ok := inPeriod(reading, from); ok {
			return at
		}
	}
}

// readingAt returns what the clocks in the zone of t show at t, as a time in UTC.
func readingAt(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// inPeriod returns when the clocks show reading if they do not change after from, and whether that is so.
func inPeriod(reading, from time.Time) (time.Time, bool) {
	_, offset := from.Zone()
	at := reading.Add(-time.Duration(offset) * time.Second)
	end := periodEnd(from)
	return at, end.IsZero() || at.Before(end)
}

// periodEnd returns a time after t before which the clocks in its zone do not change, or zero if they never do.
func periodEnd(t time.Time) time.Time {
	_, end := t.ZoneBounds()
	if !end.IsZero() && !end.After(t) { // Beyond a zone's table, package time ends a leap year one day early.
		return t.Add(time.Hour)
	}
	return end
}
