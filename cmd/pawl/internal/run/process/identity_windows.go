package process

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// isUnusedID reports whether no process has this ID.
func isUnusedID(pid int) bool {
	p, err := os.FindProcess(pid)
	if err == nil {
		p.Release()
	}
	return errors.Is(err, windows.ERROR_INVALID_PARAMETER)
}
