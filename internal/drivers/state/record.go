// Package state is the logic of one lock name, without I/O: its holds, its queue of waiters and its last fencing token.
//
// A backend reads a [Record], applies a request to it in memory, and if [Record.Changed] writes it back in one atomic
// step. It then delivers [Record.Notifications]. SQL, files and memory share this logic.
package state

import (
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Record is the state of one name.
type Record struct {
	Name  string // as stored
	Kind  driver.Kind
	Limit int   // of a semaphore
	Last  int64 // the largest token reserved
	Contents

	Changed       bool           // since it was read
	SkipFlush     bool           // the change need not survive a crash: it only ends a hold that would soon expire
	Durable       bool           // the change must survive a power loss before it is acknowledged
	Notifications []Notification // to be delivered once the change is written
}

// Contents are the holds and the queue. Their JSON is a stored format.
type Contents struct {
	Holds []Hold   `json:"holds,omitempty"`
	Queue []Waiter `json:"line,omitempty"`
}

// Clone returns a copy of c that can be modified.
func (c Contents) Clone() Contents { return Contents{slices.Clone(c.Holds), slices.Clone(c.Queue)} }

// Hold is a hold, or the time for which a name stays unavailable after one. Times are microseconds on the backend's
// clock unless stated otherwise.
type Hold struct {
	Kind    driver.Kind `json:"kind"`
	ID      string      `json:"id"` // "kept/…" once it was released with a minimum hold or a result
	Token   int64       `json:"token"`
	Top     int64       `json:"top"` // the last token reserved with it
	Permits int         `json:"permits"`
	Until   int64       `json:"until"`             // when it expires
	Since   int64       `json:"since"`             // on the wall clock
	Kept    int64       `json:"kept,omitempty"`    // end of a minimum hold, on the wall clock: it outlives a reboot
	Value   []byte      `json:"value,omitempty"`   // of a leader, or the result of a Once
	Process string      `json:"process,omitempty"` // the process to notify about it; "": none
	driver.Holder
}

// Waiter is an entry of the queue.
type Waiter struct {
	ID      string      `json:"id"` // of the requested hold
	Process string      `json:"process"`
	Kind    driver.Kind `json:"kind"`
	Permits int         `json:"permits"`
	Grace   int64       `json:"turn"`         // how long the name is reserved for it once it is notified, in µs
	At      int64       `json:"at,omitempty"` // when its grace period begins; 0: not yet known

	arrival time.Time // of its request, if the step had OrderByArrival. It is not stored
}

// Notification is a signal for a waiter or a holder, possibly in another process.
type Notification struct {
	Process string
	ID      string // of the hold or the waiter
	Signal  driver.Signal
	At      int64 // of Changed: the waiter may acquire from then on
}

// keptID is the prefix of the ID of a minimum hold or a recorded result. No request has such an ID.
const keptID = "kept/"

// IsKept reports whether h was released and remains as a minimum hold or a recorded result.
func (h *Hold) IsKept() bool { return strings.HasPrefix(h.ID, keptID) }

// Span returns how many tokens belong to h.
func (h *Hold) Span() int { return int(max(h.Top-h.Token+1, 1)) }

// is reports whether h is the hold that a caller identifies.
func (h *Hold) is(want driver.Hold) bool {
	return h.ID == want.ID && (want.Token == 0 || want.Token == h.Token)
}

// Describe returns the hold as Inspect reports it. name is the name without any prefix.
func (h *Hold) Describe(m Moment, name string) driver.HeldBy {
	return driver.HeldBy{
		Hold:      driver.Hold{Kind: h.Kind, Name: name, ID: h.ID, Token: h.Token, Permits: h.Permits},
		Who:       h.Holder,
		Since:     time.UnixMicro(h.Since),
		Remaining: m.Left(h.Until),
		Value:     h.Value,
	}
}

// Describe returns the record as Inspect reports it. A recorded result is not a hold, and is left out.
func (r *Record) Describe(m Moment, name string) driver.Record {
	out := driver.Record{Name: name, Waiters: len(r.Queue)}
	if !r.Free() {
		out.Limit = r.Limit
	}
	for _, w := range r.Queue[:min(len(r.Queue), driver.MaxLine)] {
		out.Line = append(out.Line, driver.Waiter{ID: w.ID})
	}
	for i := range r.Holds {
		if h := &r.Holds[i]; h.Kind != driver.Once || !h.IsKept() {
			out.Holds = append(out.Holds, h.Describe(m, name))
		}
	}
	return out
}

// Free reports whether the name has neither holds nor waiters.
func (r *Record) Free() bool { return len(r.Holds) == 0 && len(r.Queue) == 0 }

// End returns when the last hold expires.
func (r *Record) End() int64 {
	var end int64
	for _, h := range r.Holds {
		end = max(end, h.Until)
	}
	return end
}

// Find returns the hold that has the ID of want, and its token if it has one, or nil.
func (r *Record) Find(want driver.Hold) *Hold {
	for i := range r.Holds {
		if r.Holds[i].is(want) {
			return &r.Holds[i]
		}
	}
	return nil
}

// Position returns the index of a waiter in the queue, or -1.
func (r *Record) Position(id string) int {
	return slices.IndexFunc(r.Queue, func(w Waiter) bool { return w.ID == id })
}

// Purge removes expired holds.
func (r *Record) Purge(now int64) {
	r.keepHolds(func(h *Hold) bool { return h.Until > now })
}

// RemoveDeadWaiters removes the waiters of dead processes, and reports whether there were any.
func (r *Record) RemoveDeadWaiters(alive func(process string) bool) (removed bool) {
	return r.dropWaiters(func(w Waiter) bool { return !alive(w.Process) })
}

func (r *Record) dropWaiters(gone func(Waiter) bool) (removed bool) {
	n := len(r.Queue)
	r.Queue = slices.DeleteFunc(r.Queue, gone)
	r.Changed = r.Changed || len(r.Queue) < n
	return len(r.Queue) < n
}

// RemoveDeadHolds removes the holds of dead processes, for a backend whose holds end with their process. Minimum holds
// stay.
func (r *Record) RemoveDeadHolds(alive func(process string) bool) {
	r.keepHolds(func(h *Hold) bool { return h.IsKept() || h.Process == "" || alive(h.Process) })
}

func (r *Record) keepHolds(stays func(*Hold) bool) {
	n := len(r.Holds)
	r.Holds = slices.DeleteFunc(r.Holds, func(h Hold) bool { return !stays(&h) })
	r.Changed = r.Changed || len(r.Holds) < n
}

// Reboot removes the holds and waiters of an earlier boot of the machine. Minimum holds stay, because their end on the
// wall clock is known.
func (r *Record) Reboot(m Moment) {
	var kept []Hold
	for _, h := range r.Holds {
		if h.Kept > m.Wall {
			h.Until = m.Now + min(h.Kept-m.Wall, h.Kept-h.Since)
			kept = append(kept, h)
		}
	}
	r.Contents, r.Changed = Contents{Holds: kept}, true
}

// result returns the recorded result of a Once, or nil.
func (r *Record) result() *Hold {
	for i := range r.Holds {
		if h := &r.Holds[i]; h.Kind == driver.Once && h.IsKept() {
			return h
		}
	}
	return nil
}

// dequeue removes the waiter at position i, unless i is negative.
func (r *Record) dequeue(i int) {
	if i >= 0 {
		r.Queue, r.Changed = slices.Delete(r.Queue, i, i+1), true
	}
}
