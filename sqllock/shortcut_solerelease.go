package sqllock

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// This file releases a row's only hold with a small statement, which the releases of several names can share.

// markSoleReleases is for a shortcut: writes that each only release the one hold of a cached row share a small
// statement. It marks all writes or none.
//
// On MySQL that statement needs no revision. It cuts the hold out of the column state, and leaves the queue as it is,
// however that has changed since the row was cached. That is enough because MySQL's waiters poll, so the release need
// not know whom to notify. Whoever reads the row next starts the grace periods: see [record.startGraceAfterRelease].
//
// On PostgreSQL it compares revisions, and is only for rows that become free and cause no notification.
func (s *step) markSoleReleases(writes []*write) {
	if !s.driver.uses(soleRelease) || len(writes) != len(s.requests) || len(writes) > maxMerged {
		return
	}
	if slices.ContainsFunc(s.requests, func(r *request) bool { return !r.isRelease || r.answer != nil }) {
		return
	}
	for _, w := range writes {
		if len(w.cached.Holds) != 1 || len(w.Holds) != 0 {
			return
		}
		if s.driver.kind == MySQL && w.cached.Last != w.cached.Holds[0].Top { // See [mysql.releaseSoleHolds].
			return
		}
		onlyFrees := w.Free() && len(w.Notifications) == 0
		if s.driver.kind == PostgreSQL && !onlyFrees {
			return
		}
	}
	for _, w := range writes {
		w.sole = &w.cached.Holds[0]
	}
}

// minMergedLifetime is how long a hold must have left for its release to be merged. One that is about to expire makes
// its whole step read the rows.
const minMergedLifetime = time.Second

// allowMergedRelease gives a release its [mergeKey], if the cache shows a mutex that nobody waits for.
func (d *Driver) allowMergedRelease(r *request, h driver.Hold, end driver.End) {
	if !d.uses(soleRelease) || h.Kind != driver.Exclusive || end.Keep > 0 {
		return
	}
	row := d.cache.peek(r.name)
	isOnlyHold := row != nil && len(row.Holds) == 1 && row.Find(h) != nil
	if !isOnlyHold || len(row.Queue) > 0 {
		return
	}
	hold := &row.Holds[0]
	now, _ := d.clock.Estimate()
	ours := hold.Process == "" || hold.Process == d.process
	if ours && hold.Until > now+minMergedLifetime.Microseconds() {
		r.mergeKey.statement = mergedRelease
	}
}

// releaseSoleHolds sends the statement of MySQL.
//
// A hold is still the only one of its row if it is the first, and the row's last token is the last that it has reserved:
// a later grant raises that for good. That must be true of the cached row too, because a minimum hold may have returned
// tokens, which a later grant takes again.
func (m mysql) releaseSoleHolds(ctx context.Context, c *conn, writes []*write) {
	expected, lasts := make([][]byte, len(writes)), make([]int64, len(writes))
	for i, w := range writes {
		text := statejson.EncodeHead(w.sole.Kind, w.sole.ID)
		text = append(strconv.AppendInt(text, w.sole.Token, 10), ' ')
		expected[i] = strconv.AppendInt(text, w.sole.Top, 10)
		lasts[i] = w.Last
	}
	rev := writes[0].rev
	if len(writes) == 1 {
		n, err := rowsAffected(c.exec(ctx, "release_one", writes[0].key(), expected[0], lasts[0], rev))
		writes[0].result = writeResult(n > 0, err)
		return
	}
	response, _ := m.writeMerged(ctx, c, "release", keysOf(writes), expected, lasts, rev, rev&maxTag)
	for i, w := range writes {
		w.result = response.resultOf(i)
	}
}

// releaseSoleHolds sends the statement of PostgreSQL. The one for several rows returns those that have had a conflict.
func (p *postgres) releaseSoleHolds(ctx context.Context, c *conn, writes []*write, valid window) *snapshot {
	if len(writes) == 1 {
		w := writes[0]
		n, err := rowsAffected(c.exec(ctx, "release_one", w.key(), w.previous, w.Last, w.rev, w.changedAt, valid.from,
			valid.to, c.driver.synchronousCommit(w)))
		w.result = writeResult(n > 0, err)
		return nil
	}
	revisions, lasts := make([]int64, len(writes)), make([]int64, len(writes))
	for i, w := range writes {
		revisions[i] = w.previous
		lasts[i] = w.Last
	}
	response := p.writeMerged(ctx, c, "release", keysOf(writes), intArray(revisions), intArray(lasts),
		writes[0].rev, writes[0].changedAt, valid.from, valid.to, c.driver.synchronousCommit(writes...))
	for i, w := range writes {
		w.result = response.resultOf(i)
	}
	return response.current
}

// startGraceAfterRelease completes a row that was read after such a release. The grace periods count from that release.
func (r *record) startGraceAfterRelease() {
	// Any other release would have started the grace period of the first waiter.
	graceIsDue := len(r.Holds) == 0 && len(r.Queue) > 0 && r.Queue[0].At == 0
	if !graceIsDue || r.changedAt == 0 {
		return
	}
	r.Advance(r.changedAt)
	r.Changed = false
	r.Notifications = nil
}
