//go:build !linux

package watchdog

import "time"

// Now reads a clock that supervisor and watchdog share. Here it is the wall clock, so a step back delays the watchdog.
// The supervisor's own clock is not affected.
func Now() int64 { return time.Now().UnixNano() }

// Members returns -1, for unknown, so a group that has only zombies counts as alive.
func Members(...int) int { return -1 }

// MemberIDs knows no processes.
func MemberIDs(...int) (pids []int, known bool) { return nil, false }

// NameOf returns "", for unknown.
func NameOf(int) string { return "" }

// Groups returns nil: the mark is read only on Linux.
func (Mark) Groups([]int) []int { return nil }

// HasChildOf returns false, since Groups finds nothing.
func (Mark) HasChildOf(int) bool { return false }

// SessionsOfSu returns nil: sessions are followed only on Linux.
func (Mark) SessionsOfSu([]int) []int { return nil }

// ParentOf returns 0, for unknown.
func ParentOf(int) int { return 0 }

// Occupied returns nil, since there are no sessions.
func Occupied([]int, int) []int { return nil }

func setName(string) {}
