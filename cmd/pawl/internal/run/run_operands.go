package run

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// invocation checks the flags and the operands. dashFirst says that -- precedes all operands.
func (o *runOptions) invocation(args []string, dashFirst bool) (*invocation, error) {
	inv := &invocation{runOptions: o, files: map[int]*os.File{1: os.Stdout, 2: os.Stderr}}
	if len(args) == 1 && console.IsNumber(args[0]) && o.command == "" && !o.keyFromCommand {
		return nil, exit.Usagef("run: locking a file descriptor (flock %.9s) is not supported, since pawl must stay alive "+
			"to renew the lease. Run the commands under a name instead: pawl run NAME -- COMMAND", args[0])
	}
	if err := o.check(); err != nil {
		return nil, err
	}
	if !o.keyFromCommand {
		if len(args) == 0 && o.command != "" {
			return nil, missing("NAME is missing (is a variable unset?)")
		}
		if len(args) == 0 {
			return nil, missing("NAME and COMMAND are missing")
		}
		inv.name, args = args[0], args[1:]
		if err := inv.checkName(dashFirst); err != nil {
			return nil, err
		}
		if err := inv.checkNameIsNoCommand(args, dashFirst); err != nil {
			return nil, err
		}
	}
	if o.plan != nil { // The wait for the backend must not move the call to another tick.
		inv.called = time.Now()
		inv.tick = plan.OfCall(o.plan, inv.called)
	}
	if o.skip && !o.waitSet {
		o.nonblock = true
	}
	var err error
	inv.argv, err = o.commandLine(args, dashFirst)
	if err != nil {
		return nil, err
	}
	if o.keyFromCommand {
		sum := sha256.Sum256([]byte(strings.Join(inv.argv, "\x00")))
		inv.name = "command:" + filepath.Base(inv.argv[0]) + ":" + hex.EncodeToString(sum[:8])
	}
	return inv, nil
}

func missing(text string) error {
	return &exit.Failure{Code: exit.Usage, Text: "run: " + text, Hint: "See 'pawl run --help'."}
}

// checkName also catches the value of a flag that has become the name.
func (inv *invocation) checkName(dashFirst bool) error {
	if err := inv.g.CheckNameToAcquire(inv.name, dashFirst); err != nil || dashFirst || !console.IsNumber(inv.name) {
		return err
	}
	if inv.nonblock {
		return exit.Usagef("run: -n takes no number: it means \"do not wait\", as in flock. For a semaphore write --permits "+
			"%s; for a lock that really has this name write pawl run -n -- %[1]s COMMAND", inv.name)
	}
	if inv.printLock == 2 {
		return exit.Usagef("run: the lock's NAME would be %s. If that is the descriptor, write --print-lock=%[1]s; "+
			"for a lock that really has this name write pawl run --print-lock -- %[1]s COMMAND", inv.name)
	}
	return nil
}

// wrapperPattern matches interpreters, and other programs whose first argument could also run without them.
var wrapperPattern = regexp.MustCompile(`^((ba|da|k|z)?sh|node|(perl|php|python|ruby)[0-9.]*|` +
	`doas|env|ionice|nice|nohup|setsid|stdbuf|sudo|time|timeout|xargs)$`)

// checkNameIsNoCommand catches a NAME that is the first word of the command, as in pawl run $UNSET -- sh ./deploy.sh.
// After a wrapper, the rest would run under the wrong lock. After another program it would probably fail, and the name
// may be meant, as in pawl run -- install ./install.sh. rest are the operands after NAME.
func (inv *invocation) checkNameIsNoCommand(rest []string, dashFirst bool) error {
	if inv.command != "" || len(rest) > 0 && (rest[0] == "--" || rest[0] == inv.name) {
		return nil
	}
	isProgram := func() bool {
		_, err := process.LookPath(inv.name)
		return err == nil
	}
	isWrapper := wrapperPattern.MatchString(inv.name) || wrapperPattern.MatchString(filepath.Base(inv.name)) && isProgram()

	const cause = "NAME seems to be missing (is a variable unset?), so the lock's name is %q. If that is intended, "
	switch {
	case isWrapper && len(rest) > 0 && rest[0] == "-c":
		return exit.Usagef("run: "+cause+"put -c first: pawl run -c STRING %s", inv.name, watch.Quote(inv.name))
	case isWrapper:
		return exit.Usagef("run: "+cause+"put -- after it: pawl run %s -- COMMAND", inv.name, watch.Quote(inv.name))
	case (dashFirst || len(rest) == 0) && isProgram():
		inv.g.Log.Warn(cause+"put -- after it", inv.name)
	}
	return nil
}

// commandLine returns the command's arguments, given the operands after NAME.
func (o *runOptions) commandLine(args []string, dashFirst bool) ([]string, error) {
	dash := len(args) > 0 && args[0] == "--"
	switch {
	case dash:
		args = args[1:]
	case o.command != "":
	case len(args) == 2 && (args[0] == "-c" || args[0] == "--command"): // flock NAME -c STRING
		o.command, args = args[1], nil
	case len(args) == 1 && strings.HasPrefix(args[0], "--command="):
		o.command, args = strings.TrimPrefix(args[0], "--command="), nil
	}
	switch {
	case o.command != "" && len(args) > 0:
		return nil, exit.Usagef("run: both -c and a COMMAND (%q) are given: choose one", args[0])
	case o.command != "":
		shell, flag := "/bin/sh", "-c"
		if s := os.Getenv("SHELL"); s != "" {
			shell = s
		} else if runtime.GOOS == "windows" {
			shell, flag = os.Getenv("COMSPEC"), "/C"
		}
		return []string{shell, flag, o.command}, nil
	case len(args) == 0:
		return nil, missing("COMMAND is missing")
	case args[0] == "":
		return nil, exit.Usagef("run: COMMAND is empty")
	case args[0][0] == '-' && !dash && !dashFirst:
		return nil, exit.Usagef("run: %q is not a COMMAND: flags go before NAME. If it is one, put -- before it", args[0])
	}
	return args, nil
}

// looksLikePath reports whether name is probably meant as flock's lock file.
func looksLikePath(name string) bool {
	for _, prefix := range []string{"/", "./", "../", "~/"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	_, err := os.Stat(name)
	return err == nil && (strings.Contains(name, "/") || strings.HasSuffix(name, ".lock"))
}
