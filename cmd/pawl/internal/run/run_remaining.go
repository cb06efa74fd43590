package run

import (
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
)

// This file says what keeps the lock held after the command's first process has ended.

// remainingDelay returns how long after that end noteRemaining is due. A process that is left in the group may be a daemon
// that never ends, whereas a joiner is there on purpose.
func (s *supervisor) remainingDelay(groupEnded bool) time.Duration {
	if groupEnded {
		return s.g.NoticeDelay()
	}
	return min(s.g.NoticeDelay(), 3*time.Second)
}

func (s *supervisor) noteRemaining(groupEnded bool) {
	const note = "%q: the command has ended, but not %s; the lock is kept until then%s"
	if groupEnded {
		s.post(s.g.Log.Note, note, s.name, "a pawl run inside it that joined the lock", "")
		return
	}
	s.post(s.g.Log.Note, note, s.name, "its process group: "+describeLeft(s.p.Members()),
		". If the command starts a daemon, run it as 'setsid -w COMMAND', which pawl cannot stop if the lock is lost")
}

// describeLeft counts the processes that are left, and names the first ones.
func describeLeft(members []process.Member) string {
	const maxNamed = 5
	var names []string
	for _, m := range members[:min(len(members), maxNamed)] {
		names = append(names, fmt.Sprintf("%d %q", m.PID, m.Name))
	}
	if len(members) > maxNamed {
		names = append(names, "...")
	}

	switch len(members) {
	case 0:
		return "processes are left"
	case 1:
		return "1 process is left (" + names[0] + ")"
	}
	return fmt.Sprintf("%d processes are left (%s)", len(members), strings.Join(names, ", "))
}
