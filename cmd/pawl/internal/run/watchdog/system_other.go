//go:build !linux

package watchdog

import "time"

// Now is a clock that supervisor and watchdog share. Here it is the wall clock: a step back delays the watchdog, whose
// supervisor watches a better one.
func Now() int64 { return time.Now().UnixNano() }

// Members is not known here: a group with a dead process that nobody waits for counts as alive.
func Members(int) int { return -1 }

func setName(string) {}
