package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

// A journal writes the history of a [Part] while it grows. Each line is "program part key", a tab, and an entry as
// JSON. It replaces the earlier lines with the same beginning. The mutex of the runner guards a journal, and a nil
// journal does nothing.
type journal struct {
	runner  *Runner
	steps   []*Step
	live    map[*Lease]Moment // replaces Lease.Live: see Runner.poll
	touched []any             // what has changed since the last flush

	// How much of the history is written.
	processes, runs int
	disturbances    []Moment // their ends
	aborted         bool
}

// An entry has one of its fields. The types below replace the pointers and errors of the types that they embed, so that
// any other field of those reaches the merged history without a change here.
type entry struct {
	Process     *Process     `json:",omitzero"`
	Call        *callEntry   `json:",omitzero"`
	Run         *runEntry    `json:",omitzero"`
	Disturbance *Disturbance `json:",omitzero"`
	Aborted     *Violation   `json:",omitzero"`
	CloseErr    *savedError  `json:",omitzero"` // of Process
}

type callEntry struct {
	*Call
	Step     int // its index in the flattened steps
	Process  int
	Outer    []leaseID
	Attaches leaseID `json:",omitzero"`
	Err      *savedError
	Leases   []leaseEntry
}

type leaseEntry struct {
	*Lease
	Call      struct{} `json:",omitzero"`
	Root      leaseID
	Live      Moment
	UnlockErr *savedError
}

type runEntry struct {
	*Run
	Due time.Time
	Job leaseID
}

// leaseID is the ID of a call, and the index of one of its leases.
type leaseID [2]int

func idOf(l *Lease) leaseID {
	if l == nil {
		return leaseID{}
	}
	return leaseID{l.Call.ID, slices.Index(l.Call.Leases, l)}
}

func newJournal(r *Runner) *journal {
	return &journal{runner: r, steps: flatten(r.history.Program.Steps), live: map[*Lease]Moment{}}
}

// touch notes that the first of the arguments of an event has changed.
func (j *journal) touch(args ...any) {
	if j != nil && len(args) > 0 {
		j.touched = append(j.touched, args[0])
	}
}

// flush writes what has changed.
func (j *journal) flush() {
	if j == nil {
		return
	}
	h := j.runner.history
	for ; j.processes < len(h.Processes); j.processes++ {
		j.writeProcess(h.Processes[j.processes])
	}
	for _, subject := range j.touched {
		switch s := subject.(type) {
		case *Process:
			j.writeProcess(s)
		case *Call:
			j.writeCall(s)
		case *Lease:
			j.writeCall(s.Call)
		}
	}
	j.touched = j.touched[:0]
	for ; j.runs < len(h.Runs); j.runs++ {
		run := h.Runs[j.runs]
		j.write("run", j.runs, entry{Run: &runEntry{Run: run, Due: h.Start.Add(run.Due), Job: idOf(run.Job)}})
	}
	for i, d := range h.Disturbances {
		if i == len(j.disturbances) {
			j.disturbances = append(j.disturbances, 0)
		}
		if j.disturbances[i] != d.To {
			j.disturbances[i] = d.To
			j.write("disturbance", i, entry{Disturbance: d})
		}
	}
	if h.Aborted != nil && !j.aborted {
		j.aborted = true
		j.write("aborted", 0, entry{Aborted: h.Aborted})
	}
}

func (j *journal) writeProcess(p *Process) {
	saved := *p
	saved.CloseErr = nil
	j.write("process", p.ID, entry{Process: &saved, CloseErr: saveError(p.CloseErr)})
}

func (j *journal) writeCall(c *Call) {
	e := &callEntry{Call: c, Step: slices.Index(j.steps, c.Step), Process: c.Process.ID, Attaches: idOf(c.Attaches),
		Err: saveError(c.Err)}
	for _, l := range c.Outer {
		e.Outer = append(e.Outer, idOf(l))
	}
	for _, l := range c.Leases {
		e.Leases = append(e.Leases, leaseEntry{Lease: l, Root: idOf(l.Root), Live: j.live[l], UnlockErr: saveError(l.UnlockErr)})
	}
	j.write("call", c.ID, entry{Call: e})
}

// write ends the process if it fails, because the checks would misjudge a history with a gap.
func (j *journal) write(kind string, id int, e entry) {
	part := j.runner.part
	text, err := json.Marshal(e)
	if err == nil {
		_, err = fmt.Fprintf(part.Journal, "%s %d %s%d\t%s\n", part.Name, part.ID, kind, id, text)
	}
	if err != nil {
		go panic(fmt.Errorf("writing the journal: %w", err)) // Runner.after would recover in this goroutine
	}
}

// classes are the errors that a savedError can match.
var classes = []error{pawl.ErrHeld, pawl.ErrMismatch, pawl.ErrInvalid, pawl.ErrDenied, pawl.ErrNotHeld, pawl.ErrLost,
	pawl.ErrUnknown, pawl.ErrClosed, pawl.ErrUnavailable, pawl.ErrNoResult, pawl.ErrOrder, pawl.ErrLimit,
	errors.ErrUnsupported, context.Canceled, context.DeadlineExceeded, errWork}

// savedError is what the checks can ask about an error.
type savedError struct {
	Text    string
	Classes []int       // indexes of those that it matches
	Reason  pawl.Reason `json:",omitzero"` // of a loss
}

func saveError(err error) *savedError {
	if err == nil {
		return nil
	}
	saved := &savedError{Text: err.Error(), Reason: reasonOf(err)}
	for i, class := range classes {
		if errors.Is(err, class) {
			saved.Classes = append(saved.Classes, i)
		}
	}
	return saved
}

// restore returns e as an error, which is nil if e is.
func (e *savedError) restore() error {
	if e == nil {
		return nil
	}
	return e
}

func (e *savedError) Error() string { return e.Text }

func (e *savedError) Unwrap() []error {
	var matches []error
	for _, i := range e.Classes {
		matches = append(matches, classes[i])
	}
	if e.Reason != "" {
		matches = append(matches, &pawl.LostError{Reason: e.Reason})
	}
	return matches
}
