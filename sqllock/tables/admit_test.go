package tables

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// The caller's context has not ended then, but the statement may still be waiting on the server.
func TestInterruptedWriteKeepsItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Driver{sessions: sessions.NewLimiter()}
		before := d.sessions.Room()
		d.admit(t.Context(), sessions.Write, "row", func(context.Context) error { return context.DeadlineExceeded })
		if room := d.sessions.Room(); room != before-1 {
			t.Errorf("there is room for %d sessions, want %d", room, before-1)
		}
	})
}
