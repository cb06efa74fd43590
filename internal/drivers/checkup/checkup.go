// Package checkup helps drivers build the findings of Examine.
package checkup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// Writes names the check that fails on a server which responds, but refuses the writes of every lock. A quorum counts
// the members that fail it.
const Writes = "writes"

// Replication names the check for a SQL server that accepts writes although it is a replica. It applies to every layout.
const Replication = "replication"

// BinaryLog names the check for a MySQL whose replicas would skip the writes of locks. It applies to every layout too.
const BinaryLog = "binary log"

// Fence and Record name the checks of the tables of those packages, which every layout may have beside it.
const Fence, Record = "fence", "record"

// Exposure names the check for tables that Supabase serves to the internet. Those of fence and record are among them.
const Exposure = "exposure"

// EnableAppendOnlyFile is the remedy for a Redis without an append-only file, alone or in a quorum. It has all steps,
// because the setting alone makes the next start ignore the snapshot.
const EnableAppendOnlyFile = "on each running server, including any replicas, run CONFIG SET appendonly yes; " +
	"wait until INFO persistence shows aof_enabled:1, aof_rewrite_scheduled:0, aof_rewrite_in_progress:0 and " +
	"aof_last_bgrewrite_status:ok; only then put appendonly yes into its configuration. " +
	"A server that is restarted with that line any earlier LOSES ALL ITS DATA. " +
	"If CONFIG is refused, use an administrator's login, enable that command first, or use the hosted service's own setting"

// List is findings, in order.
type List []driver.Finding

// Fine adds a check that passed.
func (l *List) Fine(check, format string, args ...any) {
	*l = append(*l, driver.Finding{Check: check, Why: fmt.Sprintf(format, args...)})
}

// Warn adds a problem that only a rare event triggers.
func (l *List) Warn(check, remedy, format string, args ...any) {
	*l = append(*l, driver.Finding{Check: check, Level: driver.Warning, Remedy: remedy,
		Why: fmt.Sprintf(format, args...)})
}

// Fail adds a problem that breaks locks in normal use.
func (l *List) Fail(check, remedy, format string, args ...any) {
	*l = append(*l, driver.Finding{Check: check, Level: driver.Failure, Remedy: remedy,
		Why: fmt.Sprintf(format, args...)})
}

// NotChecked adds a check that could not run. It advises more privileges only if those may be the reason.
func (l *List) NotChecked(check string, err error) {
	remedy := "see the error: if the backend has refused the request, run pawl doctor as a user with more privileges"
	if driverkit.IsAny(err, driver.ErrDenied, fs.ErrPermission) {
		remedy = "run pawl doctor as a user with the privilege to read it"
	}
	l.Warn(check, Remedy(err, remedy), "cannot be checked: %v", err)
}

// Remedy returns the advice for a request that has failed with err. ifRefused is that for a backend that has responded.
func Remedy(err error, ifRefused string) string {
	_, isNetwork := errors.AsType[*net.OpError](err)
	noResponse := isNetwork || driverkit.IsAny(err, context.DeadlineExceeded, os.ErrDeadlineExceeded, io.EOF,
		io.ErrUnexpectedEOF, driver.ErrUnavailable)
	if noResponse && !driverkit.Permanent(err) {
		return "check that the backend can be reached and is not overloaded, and run pawl doctor again"
	}
	return ifRefused
}

// maxSkew is the difference between two clocks that is not reported.
const maxSkew = time.Second

// Clock compares the clock of a server with this machine's, which was read before and after the request.
func (l *List) Clock(server, before, after time.Time) {
	off := server.Sub(before)
	if off > 0 {
		off = max(server.Sub(after), 0)
	}
	if off.Abs() <= maxSkew {
		l.Fine("clock", "the server's clock and this machine's agree")
		return
	}
	side := "ahead of"
	if off < 0 {
		side = "behind"
	}
	l.Warn("clock", "synchronize both clocks (chrony, systemd-timesyncd); "+
		"if the server's clock must jump forward, first stop the holders, whose locks would end early",
		"the server's clock is %v %s this machine's: locks do not depend on it, but schedules use this machine's, "+
			"and log timestamps will disagree", off.Abs().Round(time.Millisecond), side)
}
