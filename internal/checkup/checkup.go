// Package checkup is what the drivers' Examine have in common.
package checkup

import (
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// List is findings, in the order in which they were made.
type List []driver.Finding

// Fine adds what is as it should be.
func (l *List) Fine(check, format string, args ...any) {
	*l = append(*l, driver.Finding{Check: check, Why: fmt.Sprintf(format, args...)})
}

// Warn adds what a rare event makes bad.
func (l *List) Warn(check, remedy, format string, args ...any) {
	*l = append(*l, driver.Finding{Check: check, Level: driver.Warning, Remedy: remedy,
		Why: fmt.Sprintf(format, args...)})
}

// Fail adds what is bad.
func (l *List) Fail(check, remedy, format string, args ...any) {
	*l = append(*l, driver.Finding{Check: check, Level: driver.Failure, Remedy: remedy,
		Why: fmt.Sprintf(format, args...)})
}

// Blind adds what could not be looked at.
func (l *List) Blind(check string, err error) {
	l.Warn(check, "run pawl doctor as a user who may ask for it", "it could not be looked at: %v", err)
}

// apart is by how much two clocks may differ before somebody is misled.
const apart = time.Second

// Clock compares the clock of a server with this machine's, which was read before the server was asked and after.
func (l *List) Clock(server, before, after time.Time) {
	off := server.Sub(before)
	if off > 0 {
		off = max(server.Sub(after), 0)
	}
	if off.Abs() <= apart {
		l.Fine("clock", "the server's clock and this machine's agree")
		return
	}
	side := "ahead of"
	if off < 0 {
		side = "behind"
	}
	l.Warn("clock", "keep both clocks in step (chrony, systemd-timesyncd)",
		"the server's clock is %v %s this machine's: locks do not depend on it, but schedules run by this machine's, "+
			"and people compare log lines", off.Abs().Round(time.Millisecond), side)
}
