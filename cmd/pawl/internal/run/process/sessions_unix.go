//go:build unix

package process

import (
	"os"
	"slices"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
)

// This file decides for how long a session of su or runuser is the run's.
//
// A su that ends by itself has reaped the session's leader, and what is left is a daemon. A su that a signal ends leaves
// the leader behind, dead or alive, so this process adopts it. What is left then is work that su has failed to stop.

// followSessionsLocked updates the sessions of the mark, also in the watchdog.
func (p *Process) followSessionsLocked() {
	g := &p.groups
	known := slices.Clone(g.others)
	if !g.ownEnded {
		known = append(known, p.group)
	}
	sessions := g.mark.SessionsOfSu(known)

	self := os.Getpid()
	var adopted []int
	for _, session := range g.mark.Sessions {
		interrupted := g.state != notStopping || slices.Contains(g.leaderless, session) || watchdog.ParentOf(session) == self
		if interrupted && !slices.Contains(sessions, session) {
			adopted = append(adopted, session)
		}
	}
	sessions = append(sessions, watchdog.Occupied(adopted, self)...)

	p.watchdog.sendChanges('>', '<', g.mark.Sessions, sessions)
	g.mark.Sessions = sessions
	g.leaderless = slices.DeleteFunc(g.leaderless, func(session int) bool { return !slices.Contains(sessions, session) })
}

// onReaped records that this process has reaped an orphan.
func (g *groups) onReaped(pid int) {
	if slices.Contains(g.mark.Sessions, pid) {
		g.leaderless = append(g.leaderless, pid)
	}
}
