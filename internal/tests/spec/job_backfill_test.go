package spec

import (
	"testing"

	"github.com/pawl-lock/pawl"
)

// The history cannot list such a tick as skipped, so no rerun could undo its record.
func TestPauseLeavesABackfillToALaterCall(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.until("60h")
		f.startOn(dailyAt(3), succeed)
		f.until("61h")
		job := f.observer.ScheduleOn("job", dailyAt(3))

		f.pause()
		for _, hour := range []int{27, 51} {
			wantIs(t, byRunTick(job, f.at(hour), nothing), pawl.ErrHeld)
		}
		f.resume()
		for _, hour := range []int{27, 51} {
			wantIs(t, byRunTick(job, f.at(hour), nothing), nil)
			wantIs(t, byRunTick(job, f.at(hour), nothing), pawl.ErrHeld)
		}
	})
}
