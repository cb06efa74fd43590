// Package state is what a store knows of one name, and every change of it: the holds, the line of waiting places and
// the last token. It does no I/O. A store reads a [Record], has it changed here in memory, and writes it back whole if
// [Record.Changed], in one atomic step: so stores as different as a database server, a folder of files and a map share
// one body of logic. What a change means for others is in [Record.Calls], to be passed on once the record is written.
package state

import (
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Record is all that a store knows of one name.
type Record struct {
	Name  string // as the store has it
	Kind  driver.Kind
	Limit int   // of a semaphore
	Last  int64 // the largest token reserved
	Contents

	Changed bool   // since it was read
	Light   bool   // the change need not survive a crash: it only ends a hold that would soon have run out
	Durable bool   // the change must survive a power loss before anybody hears of it
	Calls   []Call // to be told once the change is written
}

// Contents are the holds and the line.
type Contents struct {
	Holds []Hold   `json:"holds,omitempty"`
	Line  []Waiter `json:"line,omitempty"`
}

// Clone copies c, for one who will change it.
func (c Contents) Clone() Contents { return Contents{slices.Clone(c.Holds), slices.Clone(c.Line)} }

// Hold is a hold, or the time that a name stays taken after one. All times are in µs of the store's clock, unless they
// say otherwise.
type Hold struct {
	Kind    driver.Kind `json:"kind"`
	ID      string      `json:"id"` // "kept/…" once it was released with a minimum hold or a result
	Token   int64       `json:"token"`
	Top     int64       `json:"top"` // the last token reserved with it
	Permits int         `json:"permits"`
	Until   int64       `json:"until"`             // it is over from then on
	Since   int64       `json:"since"`             // on the wall clock
	Kept    int64       `json:"kept,omitempty"`    // end of a minimum hold, on the wall clock: it outlives a reboot
	Value   []byte      `json:"value,omitempty"`   // of a leader, or the result of a Once
	Process string      `json:"process,omitempty"` // who is told what becomes of it; "": nobody hears
	driver.Holder
}

// Waiter is a place in line.
type Waiter struct {
	ID      string      `json:"id"` // of the hold that is asked for
	Process string      `json:"process"`
	Kind    driver.Kind `json:"kind"`
	Permits int         `json:"permits"`
	Grace   int64       `json:"turn"`         // how long the name is kept for it once it is called, in µs
	At      int64       `json:"at,omitempty"` // its turn begins then; 0: not yet known
}

// Call is news for another process.
type Call struct {
	Process string
	ID      string // of the hold, or of the one that is asked for
	Signal  driver.Signal
	At      int64 // of Changed: the place may come from then on
}

// keptID marks a name that stays taken after its hold has ended. No hold has such an ID.
const keptID = "kept/"

// IsKept reports whether h is no hold any more, but a name that stays taken after one.
func (h *Hold) IsKept() bool { return strings.HasPrefix(h.ID, keptID) }

// Span returns how many tokens belong to h.
func (h *Hold) Span() int { return int(max(h.Top-h.Token+1, 1)) }

// is reports whether h is what a caller means.
func (h *Hold) is(want driver.Hold) bool {
	return h.ID == want.ID && (want.Token == 0 || want.Token == h.Token)
}

// Shown returns the hold, seen from outside. name is the one that users know.
func (h *Hold) Shown(m Moment, name string) driver.HeldBy {
	return driver.HeldBy{
		Hold:      driver.Hold{Kind: h.Kind, Name: name, ID: h.ID, Token: h.Token, Permits: h.Permits},
		Who:       h.Holder,
		Since:     time.UnixMicro(h.Since),
		Remaining: m.Left(h.Until),
		Value:     h.Value,
	}
}

// Shown returns the record, seen from outside. A result that is remembered is not a hold, and not shown.
func (r *Record) Shown(m Moment, name string) driver.Record {
	out := driver.Record{Name: name, Waiters: len(r.Line)}
	if !r.Free() {
		out.Limit = r.Limit
	}
	for _, w := range r.Line[:min(len(r.Line), driver.MaxLine)] {
		out.Line = append(out.Line, driver.Waiter{ID: w.ID})
	}
	for i := range r.Holds {
		if h := &r.Holds[i]; h.Kind != driver.Once || !h.IsKept() {
			out.Holds = append(out.Holds, h.Shown(m, name))
		}
	}
	return out
}

// Free reports whether nobody has or wants the name.
func (r *Record) Free() bool { return len(r.Holds) == 0 && len(r.Line) == 0 }

// End returns when the last of the holds is over.
func (r *Record) End() int64 {
	var end int64
	for _, h := range r.Holds {
		end = max(end, h.Until)
	}
	return end
}

// Find finds a hold by what a caller has of it, or nil.
func (r *Record) Find(want driver.Hold) *Hold {
	for i := range r.Holds {
		if r.Holds[i].is(want) {
			return &r.Holds[i]
		}
	}
	return nil
}

// InLine returns the index of a place in line, or -1.
func (r *Record) InLine(id string) int {
	return slices.IndexFunc(r.Line, func(w Waiter) bool { return w.ID == id })
}

// Purge takes out the holds that are over.
func (r *Record) Purge(now int64) {
	r.keepHolds(func(h *Hold) bool { return h.Until > now })
}

// Bury takes the places of dead processes out of the line.
func (r *Record) Bury(lives func(process string) bool) (any bool) {
	return r.dropWaiters(func(w Waiter) bool { return !lives(w.Process) })
}

func (r *Record) dropWaiters(gone func(Waiter) bool) (any bool) {
	n := len(r.Line)
	r.Line = slices.DeleteFunc(r.Line, gone)
	r.Changed = r.Changed || len(r.Line) < n
	return len(r.Line) < n
}

// BuryHolds ends the holds of dead processes, for a store whose holds do not outlive them. A minimum hold has no
// process.
func (r *Record) BuryHolds(lives func(process string) bool) {
	r.keepHolds(func(h *Hold) bool { return h.IsKept() || h.Process == "" || lives(h.Process) })
}

func (r *Record) keepHolds(stays func(*Hold) bool) {
	n := len(r.Holds)
	r.Holds = slices.DeleteFunc(r.Holds, func(h Hold) bool { return !stays(&h) })
	r.Changed = r.Changed || len(r.Holds) < n
}

// Reboot ends all holds and places of an earlier boot of the machine, whose processes died with it. A minimum hold goes
// on: its end on the wall clock is known.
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

// done returns the result of a Once that is remembered, or nil.
func (r *Record) done() *Hold {
	for i := range r.Holds {
		if h := &r.Holds[i]; h.Kind == driver.Once && h.IsKept() {
			return h
		}
	}
	return nil
}

// quit takes a place out of the line.
func (r *Record) quit(i int) {
	if i >= 0 {
		r.Line, r.Changed = slices.Delete(r.Line, i, i+1), true
	}
}
