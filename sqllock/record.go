package sqllock

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// This file reads rows into records. The key of a row is a stored format, and so is its column state: see package statejson.

// record is the row of a name.
type record struct {
	state.Record
	rev       int64 // a new random number after every change; 0: there is no row
	changedAt int64 // on the server's clock; 0: SQLite does not store it
	err       error // why the row cannot be understood; it must not be written then

	reservation serverTime // when the reservation of the row ends; 0: it has none

	textWithQueue string  // the column state, if it ends with waiters: see [base]
	cached        *record // the entry of the cache that this is a copy of, or nil
}

// maxPlainKey is how much of a long name is part of its key.
const maxPlainKey = 200

// keyOf returns the primary key of a name: the name itself, or the beginning of a long one and its SHA-256. The two
// forms differ in length.
func keyOf(name string) []byte {
	if len(name) <= maxPlainKey {
		return []byte(name)
	}
	sum := sha256.Sum256([]byte(name))
	return append([]byte(name[:maxPlainKey]), sum[:]...)
}

func (r *record) key() []byte { return keyOf(r.Name) }

// clone returns a copy of the stored part of r that can be modified.
func (r *record) clone() *record {
	return &record{rev: r.rev, changedAt: r.changedAt, textWithQueue: r.textWithQueue, err: r.err,
		Record: state.Record{Name: r.Name, Kind: r.Kind, Limit: r.Limit, Last: r.Last, Contents: r.Contents.Clone()}}
}

// decode parses the column state.
func (r *record) decode(text string) error {
	if err := statejson.Decode(text, &r.Contents); err != nil {
		return r.unreadable(err.Error())
	}
	r.reservation = serverTime(statejson.ReservationIn(text))
	r.rememberQueue(text)
	r.startGraceAfterRelease()
	return nil
}

func (r *record) unreadable(why string) error {
	return fmt.Errorf("the row of %.80q %w (%s): another program or a later version of pawl has "+
		"written it: delete it while nobody uses the name", r.Name, driverkit.ErrUnreadable, why)
}

// snapshot is the state row and the rows of some names, read without locks.
type snapshot struct {
	state.Moment
	sent     time.Time // when the statement was sent
	readOnly bool      // the server may be a replica, so the rows may be stale
	version  sql.NullInt64
	mark     int64 // otherTables or hiddenState, which a statement has returned in place of the version; otherwise 0
	floor    int64 // the largest token of all deleted rows
	records  map[string]*record
	order    []*record       // as read
	alive    map[string]bool // for the processes whose heartbeat was read
}

const (
	otherTables = -1 // the connection finds other tables than the driver's first one: see package origin
	hiddenState = -2 // there is no state row for this user, to whom row-level security applies
)

var errHidden = fmt.Errorf("row-level security hides the rows from this user, or the tables were emptied. Connect as their "+
	"owner, or run CREATE POLICY pawl ON TABLE_NAME TO USER_NAME USING (true) for each: %w", driver.ErrDenied)

func newSnapshot() *snapshot {
	return &snapshot{sent: time.Now(), records: make(map[string]*record)}
}

func (s *snapshot) add(r *record) {
	s.records[r.Name] = r
	s.order = append(s.order, r)
}

// scan reads one row of a result.
func (s *snapshot) scan(scan scanner) error {
	var name []byte
	var floor, rev, kind, limit, last, until, changed sql.NullInt64
	var text sql.NullString
	err := scan(&s.readOnly, &s.version, &floor, &s.Now, &name, &rev, &kind, &limit, &last, &until, &changed, &text)
	if err != nil {
		return err
	}
	if v := s.version.Int64; v == otherTables || v == hiddenState {
		s.mark = v
		s.version = sql.NullInt64{}
	}

	s.Wall = s.Now
	s.floor = floor.Int64
	if !rev.Valid { // No name has a row, and this one is only the header.
		return nil
	}
	r := &record{rev: rev.Int64, changedAt: changed.Int64}
	r.Record = state.Record{Name: string(name), Kind: driver.Kind(kind.Int64), Limit: int(limit.Int64), Last: last.Int64}
	r.err = r.decode(text.String)
	if r.err == nil && until.Int64 > max(s.Now, r.End()) {
		r.err = r.unreadable("it is held in an unknown way")
	}
	s.add(r)
	return nil
}

// check refuses a snapshot of other tables, of hidden rows or of another layout, and sessions that do not commit. An empty
// state table is accepted.
func (c *conn) check(s *snapshot) error {
	switch {
	case s.mark == otherTables:
		return c.origin.Elsewhere()
	case s.mark == hiddenState:
		return errHidden
	case !s.version.Valid || s.version.Int64 == layout:
		return nil
	case s.version.Int64 == 0: // MySQL's statements report it so.
		return fmt.Errorf("the pool's sessions have autocommit off, so that nothing is committed: leave it on: %w",
			driver.ErrInvalid)
	}
	return fmt.Errorf("the tables have layout %d and this program knows layout %d: "+
		"use one version of pawl everywhere, or another Options.Table: %w", s.version.Int64, layout, driver.ErrInvalid)
}

// record returns the record of a name, which is empty if it has no row.
func (s *snapshot) record(name string) *record {
	if s.records[name] == nil {
		// No token of a deleted row is larger than the floor.
		s.records[name] = &record{Record: state.Record{Name: name, Last: s.floor}}
	}
	return s.records[name]
}

// isAlive reports whether a process is alive. One whose heartbeat was not read is: it may have joined later.
func (s *snapshot) isAlive(process string) bool {
	alive, known := s.alive[process]
	return alive || !known
}

// load reads the rows of names.
func (c *conn) load(ctx context.Context, names []string) (*snapshot, error) {
	keys := make([][]byte, len(names))
	wanted := make(map[string]bool, len(names))
	for i, name := range names {
		keys[i] = c.driver.product.key(name)
		wanted[name] = true
	}
	s, err := c.read(ctx, "load", keys)
	if err != nil {
		return nil, err
	}
	for _, r := range s.order {
		if !wanted[r.Name] {
			return nil, r.unreadable("it has the key of another name")
		}
	}
	return s, c.accept(s)
}

// accept checks a snapshot, and updates the clock and the cache from it.
func (c *conn) accept(s *snapshot) error {
	if err := c.check(s); err != nil {
		return err
	}
	if d := c.driver; !s.readOnly && !d.product.embedded {
		d.clock.Observe(s.Now)
		d.cache.putRead(s)
	}
	return nil
}

// read loads names outside the scheduler.
func (d *Driver) read(ctx context.Context, what string, names []string) (s *snapshot, err error) {
	err = d.withConn(ctx, what, statementTimeout, func(ctx context.Context, c *conn) error {
		s, err = c.load(ctx, names)
		return err
	})
	return s, err
}

// readWithHeartbeats is [Driver.read] that also reads which of the waiters are alive.
func (d *Driver) readWithHeartbeats(ctx context.Context, what string, names []string) (s *snapshot, err error) {
	err = d.withConn(ctx, what, statementTimeout, func(ctx context.Context, c *conn) error {
		s, err = c.load(ctx, names)
		if err != nil {
			return err
		}
		return c.loadHeartbeats(ctx, s)
	})
	return s, err
}
