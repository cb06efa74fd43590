package sqllock

import (
	"context"
	"slices"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// This file adapts a SQLite database to a reboot, after which the clock of its rows starts again. It removes the holds
// and waiters of the earlier boot, and converts the times of results.

// eagerRows is how many rows a reboot converts before it begins to leave out recorded results.
const eagerRows = 4 * listPage

// reboot converts the rows to the clock of this boot.
//
// A large table consists of recorded results, and rewriting a million would take a minute. They can stay as they are:
// this boot began later than theirs, so on its clock they expire late, never early. That is safe.
// The driver corrects them when it reads them, and knows them by their tokens. See [record.correctResult].
func (tx *sqliteTx) reboot(ctx context.Context) error {
	s := &tx.state
	floor := max(s.floor, s.horizon)
	if _, err := tx.conn.exec(ctx, "delete_all_heartbeats"); err != nil {
		return err
	}
	statement := "load_after"
	for from, converted := []byte{}, 0; from != nil; converted += listPage {
		var err error
		if converted == eagerRows {
			statement, err = tx.deferResults(ctx, from, floor)
		}
		if err == nil {
			from, err = tx.convertPage(ctx, statement, from)
		}
		if err != nil {
			return err
		}
	}
	s.boot = tx.began.Boot
	s.floor = floor
	s.lastWrite = tx.began.Now
	return tx.putState(ctx)
}

// deferResults records that results with tokens up to floor are not converted, and returns the statement that loads
// the other rows. It does not if they would expire early, as in a file from a machine that was started later.
func (tx *sqliteTx) deferResults(ctx context.Context, from []byte, floor int64) (statement string, err error) {
	var early bool
	err = tx.conn.query(ctx, "result_expires_early", into(&early), from)
	if err != nil || early {
		return "load_after", err
	}
	_, err = tx.conn.exec(ctx, "defer_results", floor)
	return "load_after_but_results", err
}

// convertPage rewrites one page of rows. next is where the following page begins, or nil after the last one.
func (tx *sqliteTx) convertPage(ctx context.Context, statement string, from []byte) (next []byte, err error) {
	page, err := tx.conn.dialect.read(ctx, tx.conn, statement, from, int64(listPage))
	if err != nil {
		return nil, err
	}
	for _, r := range page.order {
		if r.err == nil {
			tx.put(ctx, r, statejson.Encode(r.Contents))
		}
	}
	if len(page.order) == listPage {
		next = append([]byte(page.order[listPage-1].Name), 0)
	}
	return next, tx.err
}

// reboot converts a record that was written under another boot ID, last at lastWrite on that boot's clock.
//
// The ID does not prove a reboot, because LXC and systemd-nspawn give each container its own. So a hold that was
// granted since this kernel started stays. If that is an error of the wall clock, it stays for the rest of its TTL.
func (r *record) reboot(m state.Moment, lastWrite int64) {
	recent := slices.DeleteFunc(slices.Clone(r.Holds), func(h state.Hold) bool {
		return h.IsKept() || h.Since < m.Wall-m.Now
	})
	r.Reboot(m)
	r.Changed = false // An inspection has no transaction to write in.
	for _, h := range recent {
		h.Until -= max(lastWrite-m.Now, 0)
		r.Holds = append(r.Holds, h)
	}
}

// correctResult makes a recorded result of an earlier boot expire by the wall clock.
func (r *record) correctResult(m state.Moment) {
	for i := range r.Holds {
		if h := &r.Holds[i]; h.Kind == driver.Once && h.IsKept() {
			h.Until = min(h.Until, m.Now+h.Kept-m.Wall)
		}
	}
}
