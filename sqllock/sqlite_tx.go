package sqllock

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/machine"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// This file runs a step on SQLite, as one transaction with the database's write lock. While somebody else has that
// lock, a read can still refuse the acquisition of a name that is held.

// runInTransaction runs the step under the write lock of an embedded database. Inspections do not need that lock.
func (s *step) runInTransaction(ctx context.Context) {
	n := len(s.requests)
	if i := slices.IndexFunc(s.requests, func(r *request) bool { return !r.readOnly }); i >= 0 {
		n = i
	}
	inspections, changes := s.requests[:n], s.requests[n:]

	if err := s.loadAndApply(ctx, inspections); err != nil {
		setResults(inspections, unwrittenResult(err))
	}
	if len(changes) == 0 {
		return
	}

	delayedRenewal := func(r *request) bool { return r.isRenewal && r.attempts >= dbconn.BriefAttempts }
	if slices.ContainsFunc(changes, delayedRenewal) {
		s.conn.spin = dbconn.RenewalSpin
	}
	err := s.conn.dialect.transact(ctx, s.conn, func() error {
		stillWanted := s.driver.scheduler.beginWrite(changes)
		return s.loadAndApply(ctx, stillWanted)
	})
	switch {
	case errors.Is(err, fault.ErrUnknown):
		setResults(changes, result{outcome: unknown, err: err})
	case err != nil:
		setResults(changes, unwrittenResult(err))
	}

	if fault.Of(err).Conflict {
		s.refuseWithoutWriting(ctx, changes)
	}
}

func (s *step) loadAndApply(ctx context.Context, requests []*request) error {
	if len(requests) == 0 {
		return nil
	}
	s.requests = requests
	snap, err := s.conn.load(ctx, s.names)
	if err != nil {
		return err
	}
	return s.applyAndWrite(ctx, snap)
}

// unwrittenRefusal is the refusal of a Try that was decided by a read alone, so the request has not joined the queue.
type unwrittenRefusal struct{ error }

// When the row of a Try is first read while the write lock is taken, and how often after that. Brief contention among
// lock clients causes no read.
const refusalDelay, refusalInterval = 20 * time.Millisecond, 200 * time.Millisecond

// refuseWithoutWriting finds out which acquisitions would be refused, while another connection has the write lock. That
// is often the holder itself, for all of its work.
func (s *step) refuseWithoutWriting(ctx context.Context, requests []*request) {
	s.requests = slices.DeleteFunc(slices.Clone(requests), func(r *request) bool {
		return !r.refusable || time.Now().Before(r.nextRead)
	})
	if len(s.requests) == 0 {
		return
	}

	snap, err := s.conn.load(ctx, s.names)
	if err != nil {
		return // The requests are retried.
	}
	s.begin(snap)
	if err := s.loadLiveness(ctx, snap); err != nil {
		return
	}

	for _, r := range s.requests {
		r.nextRead = time.Now().Add(refusalInterval)
		rec := snap.record(r.name)
		if rec.err != nil {
			continue
		}

		refusal := r.apply(s, rec.clone())
		if refusal != nil {
			refusal = unwrittenRefusal{refusal}
		}
		s.driver.scheduler.setRefusal(r, refusal)
		if refusal != nil && !time.Now().Before(r.refuseFrom) {
			r.answer = refusal
			r.result = result{outcome: applied}
		}
	}
}

// horizonLead is how far the horizon is set ahead of the tokens. It is set again when half of that is used up.
//
// In WAL mode a power loss may undo the latest commits. It ends their holders too, but their tokens must not be granted
// again. So the horizon is flushed long before a token reaches it, and the tokens of the next boot begin above it.
const horizonLead = 10 * time.Minute

// sqliteTx is a transaction that has the write lock.
type sqliteTx struct {
	conn  *conn
	began state.Moment
	state sqliteState

	rebooted bool  // it has converted the rows of an earlier boot, and done nothing else
	durable  bool  // the commit must be flushed before it is acknowledged
	err      error // of the first write that failed
}

// sqliteState is the row of the state table.
type sqliteState struct {
	boot                      string
	floor, horizon, lastWrite int64
}

// transact runs f with the write lock. An error without [fault.ErrUnknown] means that nothing was applied.
//
// It does not use sql.Tx, which begins without that lock unless the caller's DSN says otherwise.
func (q *sqlite) transact(ctx context.Context, c *conn, f func() error) error {
	for {
		tx := &sqliteTx{conn: c}
		if err := q.commit(ctx, tx, f); err != nil || !tx.rebooted {
			return err
		}
		if ctx.Err() != nil { // The conversion has used up the time of this attempt.
			return fault.ErrConflict
		}
	}
}

// commit runs one transaction.
func (q *sqlite) commit(ctx context.Context, tx *sqliteTx, f func() error) error {
	c := tx.conn
	if err := tx.begin(ctx); err != nil {
		return err
	}

	c.tx = tx
	err := tx.run(ctx, q.joined.Load(), f)
	c.tx = nil
	if err == nil {
		_, err = c.execText(context.WithoutCancel(ctx), "COMMIT")
		err = fault.AfterWrite(err)
	}

	if err != nil {
		c.driver.heartbeat.invalidate()
		if _, err := c.execText(context.WithoutCancel(ctx), "ROLLBACK"); err != nil {
			dbconn.Discard(c.sql)
		}
		return err
	}

	q.joined.Store(true)
	if tx.durable {
		return fault.AfterWrite(q.flush())
	}
	return nil
}

// begin acquires the write lock, or returns a conflict.
func (tx *sqliteTx) begin(ctx context.Context) error {
	begin := func() error { return dbconn.BeginImmediate(ctx, tx.conn.sql, tx.conn.spin) }
	if tx.conn.driver.ownsDB { // Its connections have no busy timeout.
		return begin()
	}
	return dbconn.WithoutBusyTimeout(ctx, tx.conn.sql, begin)
}

// run calls f between reading and writing the state row. After a reboot it converts the rows instead.
func (tx *sqliteTx) run(ctx context.Context, joined bool, f func() error) (err error) {
	tx.began, err = machine.Now()
	if err != nil {
		return err
	}

	var header snapshot
	s := &tx.state
	err = tx.conn.query(ctx, "state", into(&header.version, &s.boot, &s.floor, &s.horizon, &s.lastWrite))
	if err == nil {
		err = tx.conn.check(&header)
	}
	if err != nil {
		return err
	}
	stored := *s

	if s.boot != tx.began.Boot {
		if joined && header.version.Valid { // This process has seen its own boot ID there, so there was no reboot.
			return fmt.Errorf("another machine, or a container with a boot ID of its own, uses the same file: "+
				"SQLite locks are for the processes of one machine: %w", driver.ErrInvalid)
		}
		tx.rebooted = true
		return tx.reboot(tx.conn.driver.life) // Without the timeout of ctx, or a large file would never be converted.
	}

	if err := f(); err != nil {
		return err
	}

	if age := tx.began.Now - s.lastWrite; age < 0 || age >= time.Second.Microseconds() {
		s.lastWrite = tx.began.Now
	}
	if tx.err != nil || *s == stored {
		return tx.err
	}
	return tx.putState(ctx)
}

func (tx *sqliteTx) putState(ctx context.Context) error {
	s := tx.state
	_, err := tx.conn.exec(ctx, "put_state", s.boot, s.floor, s.horizon, s.lastWrite)
	return err
}

// put writes a row. After an error it writes nothing more, because SQLite may have ended the transaction.
func (tx *sqliteTx) put(ctx context.Context, r *record, contents string) error {
	if tx.err == nil {
		_, tx.err = tx.conn.exec(ctx, "put", []byte(r.Name), int64(r.Kind), int64(r.Limit), r.Last, r.End(), contents)
	}
	tx.protectToken(r.Last)
	tx.durable = tx.durable || r.Durable
	return tx.err
}

// protectToken makes sure that a name's last token is not granted again after a power loss.
func (tx *sqliteTx) protectToken(last int64) {
	lead := horizonLead.Microseconds()
	switch {
	case last > max(tx.state.horizon, tx.began.Wall)+lead:
		// Raise has moved this token far ahead of the clock. All names share the horizon, so moving that would raise all
		// their tokens after a reboot. The row is flushed instead, and cleanup keeps it until the clock passes the token.
		tx.durable = true
	case last > tx.state.horizon-lead/2:
		tx.state.horizon = max(last, tx.began.Wall) + lead
		tx.durable = true
	}
}

// flush makes the last commit survive a power loss. In WAL mode it is in the -wal file, and in the other modes SQLite
// has flushed all but the directory. The database file itself must not be opened here: closing it would drop this
// process's POSIX locks on it.
func (q *sqlite) flush() error {
	if dir, err := os.Open(filepath.Dir(q.path)); err == nil {
		dir.Sync() // Not every system can.
		dir.Close()
	}
	wal, err := os.OpenFile(q.path+"-wal", os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer wal.Close()
	return wal.Sync()
}
