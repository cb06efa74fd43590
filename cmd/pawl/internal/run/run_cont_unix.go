//go:build unix

package run

import (
	"os"
	"syscall"
)

// cont lets a stopped command receive the signal that was sent to it.
var cont os.Signal = syscall.SIGCONT
