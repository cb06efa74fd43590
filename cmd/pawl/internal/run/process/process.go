// Package process runs the command of pawl run, and makes sure that it does not outlive its lock.
//
// # Guarantees on Unix
//
//   - The command leads its own process group. Signals go to the group, and [Process.Gone] is closed when the whole
//     group has ended, background processes of a script included.
//   - A second process, the watchdog, runs in its own session. It sends SIGKILL to the group when this process dies
//     (kill -9, a crash), or when the time last given to [Process.KillAt] has passed. So a starved, stopped or killed
//     supervisor does not leave the command running without a lock.
//   - The command starts only after the watchdog knows its group: until then the forked process, the launcher, waits.
//     A supervisor that is killed at any instant leaves no command behind.
//   - On Linux the command itself also gets SIGKILL when this process dies (PR_SET_PDEATHSIG), and orphans of the group
//     become children of this process (PR_SET_CHILD_SUBREAPER), so that they are waited for.
//   - On Linux, the other groups that the command has created, as timeout(1) does, are awaited too. Stopping or killing
//     the command also ends them. They are recognized by PAWL_OWNER and PAWL_TOKEN in Command.Env, or by being in a
//     session that su or runuser has started.
//
// It cannot kill processes that have left the session (setsid) or that belong to another user (sudo). If supervisor and
// watchdog are killed together, only the command's first process dies, and only on Linux. With Command.Foreground there
// is no group, and the guarantees cover the first process only.
//
// # Windows
//
// There is no group and no watchdog: Kill ends the first process, and a killed pawl leaves the command running.
package process

import (
	"fmt"
	"os"
)

// Command says what to run.
type Command struct {
	Path string   // as LookPath found it
	Argv []string // Argv[0] included
	Env  []string

	NoStdin    bool   // standard input is empty instead of this process's own
	Foreground bool   // stay in this process's group
	LostFD     string // environment variable for the number of a descriptor that Lose closes; empty: none

	// PassHigh are inherited at numbers that the redirections of a shell script (3 to 9) do not overwrite.
	PassHigh []*os.File

	// If this process is killed, the watchdog keeps Hold open until the command has ended and no process has a flock on
	// the file Scratch, and then removes that file. Both are optional.
	Hold    *os.File
	Scratch string

	// Suspending, if not nil, is called before this process stops because its command was stopped at a terminal.
	Suspending func()
}

// Result is how the command's first process ended.
type Result struct {
	Code   int       // exit status; 128+n after signal n
	Signal os.Signal // nil: it exited
}

// Member is a process of the command.
type Member struct {
	PID  int
	Name string // without arguments, which may be secret
}

// NotFound and NotExecutable are the exit codes of shells for a command that could not be started.
const (
	NotExecutable = 126
	NotFound      = 127
)

// StartError says why a command did not start. Nothing of it ran.
type StartError struct {
	Path string
	Code int // NotExecutable, NotFound, or 70 when this system could not run it at all
	Err  error
}

func (e *StartError) Error() string { return fmt.Sprintf("cannot run %q: %v", e.Path, e.Err) }

// Unwrap returns the operating system's error.
func (e *StartError) Unwrap() error { return e.Err }
