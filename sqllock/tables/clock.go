package tables

// This file keeps holds right on the wall clock that the users of a table have agreed on: across the start of summer time,
// and beside a program that writes another clock.

import (
	"cmp"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

// wall returns the client's clock, in microseconds of its zone's wall clock.
func (c clock) wall(t time.Time) int64 { return t.UnixMicro() + c.offset(t).Microseconds() }

// offset returns how far the wall clock of the client's zone is ahead of UTC.
func (c clock) offset(t time.Time) time.Duration {
	_, seconds := t.In(cmp.Or(c.zone, time.UTC)).Zone()
	return time.Duration(seconds) * time.Second
}

// newSnapshot returns a snapshot with the times of the client. A read replaces them if the database's clock decides.
func (c clock) newSnapshot(lengths []time.Duration) *snapshot {
	now := time.Now()
	s := &snapshot{now: c.wall(now), rows: make(map[string]*row), ends: make(map[time.Duration]int64, len(lengths))}
	for _, length := range lengths {
		s.ends[length] = c.wall(now.Add(length))
	}
	return s
}

// end returns when a hold that begins now must expire. length is one of those that were passed to the read.
//
// A hold of 30 minutes from 01:50 ends at 03:20 if the clocks go from 02:00 to 03:00. If they go back, it ends late, since
// they show its true end twice.
func (s *snapshot) end(length time.Duration) int64 {
	return max(s.now+length.Microseconds(), s.ends[length])
}

// A row that was locked this far in the future was written in another zone. Less may be the skew of a clock, and more is
// beyond all zones, as in a row that somebody has edited to block a job.
const minAhead, maxAhead = 15 * time.Minute, 14 * time.Hour

// mustLookAhead reports whether the next read has to look for such a row. SQLite has instants, and so no zone.
func (d *Driver) mustLookAhead() bool {
	return d.layout.at != "" && d.kind != sqltx.SQLite && !d.clockChecked.Load()
}

// joinRowAhead adds to a read one row that another program has locked in the future, if there is any.
func (d *Driver) joinRowAhead(s *statement, t *table) {
	c, w := d.layout.clock, d.syntax
	now := w.now(c, t)
	latest := now // the latest time that a program with this clock can have stored

	switch {
	case c.zone != nil: // After the end of summer time, rows of the last hour are in the future.
		at := time.Now()
		now = w.num(s, c.wall(at))
		latest = w.num(s, c.wall(at)+max(c.offset(at.Add(-3*time.Hour))-c.offset(at), 0).Microseconds())
	case d.kind == sqltx.MySQL: // Without a strict SQL mode, a TIMESTAMP in the skipped hour becomes the end of that hour.
		latest = d.micros("FROM_UNIXTIME(UNIX_TIMESTAMP(UTC_TIMESTAMP()))")
	}

	at, by := d.micros("a."+d.quoted.at), "a."+d.quoted.by
	s.add(" LEFT JOIN (SELECT %s AS name, %s AS since FROM %s AS a", w.bytes("a."+d.quoted.key), at, d.quoted.table)
	s.add(" WHERE %s BETWEEN %s + %d AND %s + %d", at, latest, minAhead.Microseconds(), now, maxAhead.Microseconds())
	s.add(" AND %[1]s NOT LIKE '%[2]s' AND %[1]s NOT LIKE '%[3]s%[2]s' LIMIT 1) AS ahead ON TRUE", by, idPattern, kept)
}

// checkRowAhead refuses a table with such a row. Otherwise no later read looks for one.
func (d *Driver) checkRowAhead(snap *snapshot) error {
	if !snap.ahead.at.Valid {
		d.clockChecked.Store(true)
		return nil
	}
	difference := (time.Duration(snap.ahead.at.Int64-snap.now) * time.Microsecond).Round(time.Minute)
	return invalid("the row %.80q of the table %s was locked %v in the future, so another program writes another clock, and "+
		"would acquire locks that pawl holds. If ShedLock runs without usingDbTime(), set ClientClock to the zone of its JVMs. "+
		"If somebody has edited that row, set its %s to a time that has passed",
		snap.ahead.key, d.layout.table, difference, d.layout.at)
}
