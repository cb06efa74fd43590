package sqllock

import "strings"

// base identifies a version of a row up to the end of its queue. The zero value matches no row.
//
// It is for a shortcut that keeps new waiters from delaying a handover. The queue is the last part of the column state,
// so a row that differs only by new waiters begins with the same text:
//
//	read:    {"holds":[A],"line":[B,C]}
//	prefix:  {"holds":[A],"line":[B,C
//	stored:  {"holds":[A],"line":[B,C,D]}   D has joined since the read
//	written: {"line":[B,C,D]}               the new contents, and what follows the prefix
//
// The statement swap_one applies a write with a base to such a row too. It then stores another revision than the write
// has, so the cached copy, which lacks D, is not taken for the current one.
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

// handoverBase returns the base for the write of a changed record, or the zero value if new waiters could have changed
// the step's decision.
func (s *step) handoverBase(changed *record) base {
	if !s.d.uses(handoverPrefix) || !s.handover || len(s.requests) != 1 || len(changed.Queue) == 0 {
		return base{}
	}
	if last := changed.Queue[len(changed.Queue)-1]; last.At != 0 {
		return base{} // The last waiter is notified, so one behind it may have to be too.
	}
	return s.base
}

// openQueue returns the encoded contents for swap_one. With a base they lack the end of the queue, because the statement
// appends the rest of the stored one.
func (b base) openQueue(contents string) string {
	if b == (base{}) {
		return contents
	}
	return strings.TrimSuffix(contents, queueEnd)
}
