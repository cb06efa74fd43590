package sqllock

// synchronousCommit returns PostgreSQL's setting of that name for a write, or "" for the session's own.
//
// As a shortcut, a release is acknowledged before it is flushed, if package state allows that. A crash may undo it, and
// the name is then blocked until the hold expires. Exclusion is safe, because the next acquisition flushes both.
func (d *Driver) synchronousCommit(w *write) string {
	if d.uses(unflushedRelease) && w.SkipFlush {
		return "off"
	}
	return ""
}
