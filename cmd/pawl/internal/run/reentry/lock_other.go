//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package reentry

import "os"

// Here no kernel lock ends with its process and can be shared with a watchdog, so nothing is offered.
const supported = false

func lockShared(*os.File) bool { return false }

func lockExclusive(*os.File) bool { return false }

func unlock(*os.File) {}

func inode(int) uint64 { return 0 }

func isPipe(int) bool { return false }

func hungUp(int) bool { return false }
