package state

import (
	"errors"
	"time"
)

// Moment is one reading of a store's clocks, in microseconds.
type Moment struct {
	Now   int64  // decides expiry
	Slack int64  // the change may count from that much later than Now, and no more
	Wall  int64  // since 1970; the least that a new token is
	Boot  string // Now means nothing to another boot of the machine; "": a server's clock, which goes on
}

// After returns the end of a time d that begins now. Now is rounded down, so the end is rounded up: a hold never ends
// early.
func (m Moment) After(d time.Duration) int64 { return m.Now + m.Slack + 1 + d.Microseconds() }

// Left returns the time until an end.
func (m Moment) Left(end int64) time.Duration {
	return time.Duration(max(end-m.Now, 0)) * time.Microsecond
}

// Step is what a store knows when it has a record changed, besides the record.
type Step struct {
	Moment
	Floor   int64  // new tokens are larger: the largest of any name that has no record any more
	Process string // whose request it is
	Deaf    bool   // it will be told nothing of what it holds

	// Lives reports whether a process lives; one of which nothing is known does. nil: not known yet, see [ErrAsk].
	Lives func(process string) bool

	// Linked: a hold ends with its process, and not only with its TTL.
	Linked bool
}

// ErrAsk says that a request can be decided only by one who knows which processes live: repeat it with Step.Lives, on
// the same record.
var ErrAsk = errors.New("it is not known which processes live")
