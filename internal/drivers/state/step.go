package state

import (
	"errors"
	"time"
)

// Moment is one reading of a backend's clocks, in microseconds.
type Moment struct {
	Now   int64  // decides expiry
	Slack int64  // the change may take effect up to this much later than Now
	Wall  int64  // since 1970; the lower bound of a new token
	Boot  string // the boot of the machine that Now belongs to; "": a server's clock
}

// After returns the end of a time d that begins now. Now is rounded down, so the end is rounded up: a hold never ends
// early.
func (m Moment) After(d time.Duration) int64 { return m.Now + m.Slack + 1 + d.Microseconds() }

// Left returns the time until an end.
func (m Moment) Left(end int64) time.Duration {
	return time.Duration(max(end-m.Now, 0)) * time.Microsecond
}

// Step is the context in which a request is applied to a record.
type Step struct {
	Moment
	Floor               int64  // new tokens are larger: the largest of any name that has no record any more
	Process             string // the process that sends the request
	NoHoldNotifications bool   // the process cannot be notified about its holds

	// Alive reports whether a process is alive; an unknown process counts as alive. If it is nil, a request may fail
	// with [ErrLivenessUnknown].
	Alive func(process string) bool

	// HoldsEndWithProcess: a hold ends with its process, and not only with its TTL.
	HoldsEndWithProcess bool

	// OrderByArrival orders the queue by [driver.Request.Arrival]. It is for a record that stays in the memory of one
	// process, where all requests have the same clock. Otherwise every waiter joins the queue at its end.
	OrderByArrival bool
}

// ErrLivenessUnknown means that the request depends on which processes are alive. Repeat it on the same record with
// Step.Alive set.
var ErrLivenessUnknown = errors.New("it is not known which processes are alive")
