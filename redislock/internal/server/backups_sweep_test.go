package server

import (
	"testing"
	"time"
)

// Only a sweep forgets a slot, and a user who keeps no backups makes none.
func TestSlotsAreTrackedOnlyWhileBackupsAreKept(t *testing.T) {
	for b, want := range map[backups]int{
		{place: indexPerSlot}:               1,
		{place: indexPerSlot, denied: true}: 0,
		{place: oneIndex}:                   0,
	} {
		s := New(&slowClient{}, Options{})
		s.backupState.current.Store(&b)
		for _, keep := range []time.Duration{0, time.Minute, maxTracked + time.Minute} {
			s.prepareBackups(t.Context(), &Request{Script: readScript, Keys: []string{"orders"}, Keep: keep}, time.Time{})
		}
		if got := len(s.sweeper.slots); got != want {
			t.Errorf("%+v: %d times are tracked, want %d", b, got, want)
		}
		s.Close()
	}
}
