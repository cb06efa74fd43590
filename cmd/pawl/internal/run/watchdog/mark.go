package watchdog

// Mark recognizes the processes of one run outside the command's process group, such as those under timeout(1). A
// process has the mark if it is in the supervisor's session, and was started with the run's PAWL_OWNER and PAWL_TOKEN.
//
// Ancestry cannot replace that. It is lost once the supervisor has died, and the supervisor also adopts the orphans of
// children that it had before exec.
type Mark struct {
	Session         int // 0 is valid: the session's leader is outside the PID namespace
	SupervisorGroup int // never counts as the run's

	Sessions []int // of su and runuser; all their processes count as marked

	owner, token string // entries of the environment
}

// NoSession is the Session of a Mark that no process has.
const NoSession = -1

// anyParent is the argument of Occupied that accepts every process.
const anyParent = 0

// NewMark returns the mark of a command with the environment env. Its Session is NoSession.
func NewMark(env []string) Mark {
	return Mark{Session: NoSession, owner: entryOf(env, "PAWL_OWNER="), token: entryOf(env, "PAWL_TOKEN=")}
}

// entryOf returns the first entry of env with the prefix, or "".
func entryOf(env []string, prefix string) string {
	for _, entry := range env {
		if len(entry) >= len(prefix) && entry[:len(prefix)] == prefix {
			return entry
		}
	}
	return ""
}
