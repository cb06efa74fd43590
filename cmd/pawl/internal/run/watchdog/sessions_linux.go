package watchdog

import "slices"

// This file finds the sessions that su -c and runuser -c start for their command. Unlike a daemon, that command is the
// run's work. Its environment may lack the mark, so it is recognized by its parent.

// AddSessions adds to m.Sessions each session whose leader is the child of a su or runuser of the run. groups are the
// run's groups, as far as they are known.
func (m *Mark) AddSessions(groups []int) {
	if m.Session == NoSession {
		return
	}

	pids := processes()
	for known := -1; known < len(m.Sessions); { // A session that is added may have a further su.
		known = len(m.Sessions)
		parents := slices.DeleteFunc(slices.Clone(pids), func(pid int) bool { return !m.isSu(pid, groups) })
		if len(parents) == 0 {
			return
		}
		for _, pid := range pids {
			if sessionOf(pid) == pid && slices.Contains(parents, statOf(pid).parent) && !slices.Contains(m.Sessions, pid) {
				m.Sessions = append(m.Sessions, pid)
			}
		}
	}
}

// isSu reports whether a process is a su or runuser of the run. It reads no file of a process in another session.
func (m *Mark) isSu(pid int, groups []int) bool {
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
			if isNew && !ended(pid) && (parent == anyParent || statOf(pid).parent == parent) {
				occupied = append(occupied, session)
			}
		}
	}
	return occupied
}
