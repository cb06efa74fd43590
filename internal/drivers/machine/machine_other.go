//go:build !linux

package machine

import (
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// Now reads the wall clock, so a step forward ends holds early. The text in Boot is a stored format.
func Now() (state.Moment, error) {
	now := time.Now().UnixMicro()
	return state.Moment{Now: now, Wall: now, Boot: "wall clock"}, nil
}

// NetworkFileSystem returns "": file systems are recognized only on Linux.
func NetworkFileSystem(string) string { return "" }
