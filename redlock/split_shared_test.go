package redlock

import (
	"testing"

	"github.com/pawl-lock/pawl/driver"
)

func TestOnlyAVoteOrABetterPositionIsMovingUp(t *testing.T) {
	for name, row := range map[string]struct {
		response error
		moved    bool
	}{
		"a vote":              {nil, true},
		"a better position":   {&driver.HeldError{Ahead: 1}, true},
		"the same position":   {&driver.HeldError{Ahead: 2}, false},
		"an unknown position": {&driver.HeldError{Ahead: -1}, false},
		"a failure":           {driver.ErrNotDone, false},
	} {
		var c claim
		c.notePositionLocked(&voter{ahead: 2}, row.response)
		if moved := c.movedAt != 0; moved != row.moved {
			t.Errorf("%s: moved up is %v, want %v", name, moved, row.moved)
		}
	}
}
