package recipes

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// This test is shown in docs/guides/testing.md.
func TestWeekOfReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		var runs atomic.Int32
		for range 2 { // replicas
			locks := pawl.New(backend.Share())
			defer locks.Close()
			go locks.Schedule("report", 24*time.Hour).Run(t.Context(), func(context.Context) error {
				runs.Add(1)
				return nil
			})
		}

		time.Sleep(7*24*time.Hour - time.Minute)
		if n := runs.Load(); n != 7 {
			t.Errorf("%d reports, want 7", n)
		}
	})
}
