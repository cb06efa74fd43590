package watchdog

import "slices"

// This file finds the sessions that su -c and runuser -c start for their command. Unlike a daemon, that command is the
// run's work. Its environment may lack the mark, so it is recognized by its parent.

// SessionsOfSu returns the sessions whose leader is the child of a su or runuser of the run. groups are the run's groups,
// as far as they are known.
func (m Mark) SessionsOfSu(groups []int) (sessions []int) {
	if m.Session == NoSession {
		return nil
	}

	pids := processes()
	for known := -1; known < len(sessions); { // A session that was found may have a further su.
		known = len(sessions)
		parents := slices.DeleteFunc(slices.Clone(pids), func(pid int) bool { return !m.isSu(pid, groups) })
		if len(parents) == 0 {
			break
		}
		for _, pid := range pids {
			if sessionOf(pid) == pid && slices.Contains(parents, ParentOf(pid)) && !slices.Contains(sessions, pid) {
				sessions = append(sessions, pid)
			}
		}
		m.Sessions = slices.Concat(m.Sessions, sessions)
	}
	return sessions
}

// isSu reports whether a process is a su or runuser of the run. It reads no file of a process in another session.
func (m Mark) isSu(pid int, groups []int) bool {
	group, session := m.placeOf(pid)
	if session == NoSession {
		return false
	}
	if name := statOf(pid).name; name != "su" && name != "runuser" {
		return false
	}
	env, _ := environment(pid)
	return session != m.Session || slices.Contains(groups, group) || m.isIn(env)
}

// Occupied returns those of the sessions that have a living process with the given parent. An empty session has to be
// forgotten, since its ID can pass to a stranger.
func Occupied(sessions []int, parent int) (occupied []int) {
	if len(sessions) == 0 {
		return nil
	}

	for range minScans {
		for _, pid := range processes() {
			session := sessionOf(pid)
			isNew := slices.Contains(sessions, session) && !slices.Contains(occupied, session)
			if isNew && !ended(pid) && (parent == anyParent || ParentOf(pid) == parent) {
				occupied = append(occupied, session)
			}
		}
	}
	return occupied
}
