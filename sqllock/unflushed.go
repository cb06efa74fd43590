package sqllock

import "slices"

// synchronousCommit returns PostgreSQL's setting of that name for the writes of a statement, or "" for the session's own.
//
// As a shortcut, a release is acknowledged before it is flushed, if package state allows that. A crash may undo it, and
// the name is then blocked until the hold expires. Exclusion is safe, because the next acquisition flushes both.
func (d *Driver) synchronousCommit(writes ...*write) string {
	needsFlush := slices.ContainsFunc(writes, func(w *write) bool { return !w.SkipFlush })
	if d.uses(unflushedRelease) && !needsFlush {
		return "off"
	}
	return ""
}
