package sqllock

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// A power loss may undo a commit that is not flushed. Only the stored horizon protects its token then.
func TestTokenBeyondTheHorizonIsFlushed(t *testing.T) {
	now := time.Now().UnixMicro()
	stored := now + horizonLead.Microseconds()
	for _, beyond := range []time.Duration{time.Microsecond, horizonLead, horizonLead + time.Microsecond, 24 * time.Hour} {
		tx := sqliteTx{began: state.Moment{Wall: now}, state: sqliteState{horizon: stored}}
		tx.protectToken(stored + beyond.Microseconds())
		if !tx.durable {
			t.Errorf("VIOLATION: a token %v beyond the horizon is not flushed", beyond)
		}
	}
}
