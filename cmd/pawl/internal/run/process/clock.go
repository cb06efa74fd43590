package process

import "github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"

// Now is a clock that all processes of the machine share: on Linux the one on which leases are trusted, else the wall
// clock.
func Now() int64 { return watchdog.Now() }
