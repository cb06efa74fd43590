//go:build unix

// Package watchdog is the process that kills the command of pawl run when its supervisor dies or misses a deadline.
//
// Package process starts the watchdog and the launcher from the pawl executable. Both do their work in an init
// function. By the language specification, the next package to be initialized is the first, by import path, whose imports
// are initialized. So one with few imports runs before the backends' client libraries, after a tenth of the program's
// initializers. These two must therefore import only small packages of the standard library, and not package strings,
// which is initialized late. TestWatchdogAndLauncherRunFewInitializers counts them.
package watchdog

import (
	"os"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/launcher"
)

// Name is the argv[0] of these processes.
const Name = launcher.Name

func init() {
	if len(os.Args) < 2 || os.Args[0] != Name {
		return
	}
	if os.Args[1] != "guard" {
		os.Exit(64)
	}
	scratch := ""
	if len(os.Args) > 2 {
		scratch = os.Args[2]
	}
	os.Exit(run(os.Stdin, os.Stderr, scratch))
}
