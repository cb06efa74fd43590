package cronlock

import (
	"time"

	"github.com/robfig/cron/v3"
)

// wallClock is a cron schedule in a time zone whose clocks may change. It finds the next wall-clock reading on a
// calendar without changes, and then the instant at which the zone first reaches that reading.
type wallClock struct {
	spec *cron.SpecSchedule // in UTC, which stands for that calendar
	loc  *time.Location     // time.Local means the zone of Next's argument, as in package cron
}

func (w wallClock) Next(t time.Time) time.Time {
	loc := w.loc
	if loc == time.Local {
		loc = t.Location()
	}
	for reading := w.spec.Next(readingAt(t, loc)); !reading.IsZero(); reading = w.spec.Next(reading) {
		if tick := firstReached(reading, loc); tick.After(t) {
			return tick.In(t.Location())
		}
	}
	return time.Time{}
}

// readingAt returns what the clocks in loc show at t, as a time in UTC.
func readingAt(t time.Time, loc *time.Location) time.Time {
	_, offset := t.In(loc).Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// firstReached returns the first instant at which the clocks in loc show reading or a later time.
func firstReached(reading time.Time, loc *time.Location) time.Time {
	// No zone is a day ahead of UTC. Try the zone's periods in order from then on.
	for from := reading.Add(-24 * time.Hour).In(loc); ; {
		_, offset := from.Zone()
		at := reading.Add(-time.Duration(offset) * time.Second)
		_, end := from.ZoneBounds()
		switch {
		case at.Before(from): // the clocks skipped it at the start of this period
			return from
		case end.IsZero() || at.Before(end) || !end.After(from):
			return at
		}
		from = end
	}
}
