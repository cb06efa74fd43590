package sqllock

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/sqllock/internal/statejson"
)

// This file has three shortcuts for a row that many processes write, where a compare-and-swap often fails. A write that
// conflicts returns the current row, a handover tolerates changes further back in the queue, and a renewal extends its
// hold without a revision.

// maxRepeats limits how often one step applies its requests again, because other requests wait for its connection.
const maxRepeats = 2

// hasReturnedRow reports whether a shortcut saves the next read: on PostgreSQL, a write of one row that conflicts returns
// what a read would.
func (s *step) hasReturnedRow() bool { return s.returned != nil && s.driver.uses(returnedRow) }

// takeReturnedRow returns that row, once, and checks it as the result of a read is checked.
func (s *step) takeReturnedRow() (*snapshot, error) {
	snap := s.returned
	s.returned = nil
	return snap, s.conn.accept(snap)
}

// repeatOnReturnedRow retries a conflict at once, while the returned row is likely to be current. Newcomers, and
// requests that want to wait for the row, are left to the scheduler.
func (s *step) repeatOnReturnedRow(ctx context.Context) {
	for range maxRepeats {
		s.dropFinished()
		if len(s.requests) == 0 || !s.hasReturnedRow() || s.requests[0].isNewcomer || s.requests[0].wantsRowWait() {
			return
		}
		s.readApplyWrite(ctx)
	}
}

// base identifies a version of a row up to the end of one of its waiters. The zero value matches no row.
//
// It is for a shortcut that keeps the rest of the queue from delaying a handover. That depends on no waiter behind the
// first that must go on waiting, and the queue is the last part of the column state:
//
//	read:    {"holds":[A],"line":[B,C,D,E]}
//	prefix:  {"holds":[A],"line":[B,C,D       the release of A notifies B and C
//	stored:  {"holds":[A],"line":[B,C,D,F]}   E has left since the read, and F has joined
//	written: {"line":[B,C,D,F]}               the new head, and what follows the prefix
//
// The statement swap_one applies a write with a base to such a row too. It then stores another revision than the write
// has, so the cached copy, which lacks F, is not taken for the current one.
type base struct {
	prefix string // of the column state
	last   int64
	limit  int
}

// queueStart and queueEnd enclose the waiters in the column state.
const queueStart, queueEnd = `"line":[`, "]}"

// rememberQueue keeps the column state for [record.base], if the queue is its last list. A later version of pawl may
// have added another.
func (r *record) rememberQueue(text string) {
	const listStart = `":[`
	r.textWithQueue = ""
	if len(r.Queue) == 0 {
		return
	}
	if strings.LastIndex(text, listStart)+len(listStart) == strings.Index(text, queueStart)+len(queueStart) {
		r.textWithQueue = text
	}
}

// base returns the base of a row as it is stored, or the zero value if it has no waiters.
func (r *record) base() base {
	prefix, ok := strings.CutSuffix(r.textWithQueue, queueEnd)
	if !ok {
		return base{}
	}
	return base{prefix, r.Last, r.Limit}
}

// allowOtherWaiters gives a write its base, unless the end of the queue could have changed the step's decision.
func (s *step) allowOtherWaiters(w *write) {
	onlyHandover := s.handover && len(s.requests) == 1 // Another request might depend on the end of the queue.
	if !s.driver.uses(handoverPrefix) || !onlyHandover || len(w.Queue) == 0 || s.base == (base{}) {
		return
	}
	// A step notifies the waiters that may acquire now, and tells one more when their grace periods end.
	if last := w.Queue[len(w.Queue)-1]; last.At != 0 && last.At <= s.Now {
		return // The last waiter may acquire now, so one behind it would have to be notified too.
	}
	w.base = s.base
	w.head = strings.TrimSuffix(w.state, queueEnd)
	if rest := restOfQueue(w.Queue, w.head); strings.HasSuffix(w.base.prefix, rest) {
		w.base.prefix = strings.TrimSuffix(w.base.prefix, rest)
		w.head = strings.TrimSuffix(w.head, rest)
	}
}

// restOfQueue returns the part of a queue's text that follows the first waiter that is not notified, if there is one.
func restOfQueue(queue []state.Waiter, text string) string {
	next := 1 + slices.IndexFunc(queue, func(w state.Waiter) bool { return w.At == 0 })
	if next == 0 || next == len(queue) {
		return ""
	}
	start := strings.Index(text, ",{"+statejson.IDField(queue[next].ID))
	if start < 0 {
		return ""
	}
	return text[start:]
}

const (
	// maxExtensions limits the holds in one statement, whose depth grows with them.
	maxExtensions = 32

	// maxExtendStatements limits the statements of one attempt, because the rest of the batch waits for them.
	maxExtendStatements = 4
)

// The marks that [conn.extend] replaces. No table name can contain them.
const extendedMark, unchangedMark = argumentMark + "extended", argumentMark + "unchanged"

// extension is a shortcut: a renewal that needs no revision. It replaces the expiry of one hold in the text of the row,
// whatever else has changed there.
//
// A compare-and-swap succeeds only if nobody writes the row for a whole round trip. The other users of a busy semaphore
// or queue may never pause that long, especially if they are nearer to the server.
type extension struct {
	hold  state.Hold // as it was read
	until int64
}

// renew applies the renewal of h, and records the extension that has the same effect, if there is one.
func (r *request) renew(s *step, rec *record, h driver.Hold) error {
	r.extendable = false
	var before state.Hold
	if found := rec.Find(h); found != nil {
		before = *found
	}
	if err := rec.Renew(s.Step, h); err != nil {
		return err
	}
	after := rec.Find(h)
	r.extension = extension{before, after.Until}
	onlyExpiry := after.Process == before.Process // An extension changes nothing else.
	r.extendable = onlyExpiry && s.driver.uses(renewalExtension)
	return nil
}

// text returns the part of the column state that identifies the hold and ends with its expiry. No string in the JSON
// can contain it, because its quotes would be escaped.
func (e extension) text(until int64) string {
	h := e.hold
	return fmt.Sprintf(`"id":%s,"token":%d,"top":%d,"permits":%d,"until":%d,`, statejson.Marshal(h.ID), h.Token, h.Top, h.Permits,
		until)
}

// extendConflicting sends extensions for the renewals whose rows were changed by others just after they were read.
func (s *step) extendConflicting(ctx context.Context) {
	byName := make(map[string][]*request)
	for _, r := range s.requests {
		if r.extendable && r.result.outcome == conflict {
			byName[r.name] = append(byName[r.name], r)
		}
	}
	statements := 0
	for requests := range maps.Values(byName) { // In random order, so that locked rows do not always come first.
		for batch := range slices.Chunk(requests, maxExtensions) {
			if statements == maxExtendStatements {
				return
			}
			statements++
			setResults(batch, s.conn.extend(ctx, "extend", batch))
		}
	}
}

// extend applies all extensions of some requests for one name, or none.
func (c *conn) extend(ctx context.Context, statement string, requests []*request) result {
	args := []any{keyOf(requests[0].name), newRevision(), nil, nil} // The two times are set below.
	argument := func(value string) string {
		args = append(args, value)
		return markArguments(c.driver.kind, fmt.Sprint("$", len(args)))
	}
	extended, unchanged := "state", "TRUE"
	firstExpiry, lastExpiry := int64(math.MaxInt64), int64(0)
	for _, r := range requests {
		e := r.extension
		old := argument(e.text(e.hold.Until))
		extended = fmt.Sprintf("REPLACE(%s, %s, %s)", extended, old, argument(e.text(e.until)))
		unchanged += fmt.Sprintf(" AND POSITION(%s IN state) > 0", old)
		firstExpiry = min(firstExpiry, e.hold.Until)
		lastExpiry = max(lastExpiry, e.until)
	}
	args[2], args[3] = firstExpiry, lastExpiry
	text := strings.NewReplacer(extendedMark, extended, unchangedMark, unchanged).Replace(c.statements[statement])
	n, err := rowsAffected(c.execText(ctx, text, args...))
	c.driver.cache.remove(requests[0].name)
	return writeResult(n > 0, err)
}
