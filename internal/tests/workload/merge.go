package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// processesPerPart separates the IDs of processes: in a merged history, p301 is the second client of part 3.
const processesPerPart = 100

// Journals are the latest entries that parts have written, by program, part and key.
type Journals map[string]map[int]map[string][]byte

// Add reads one journal. It ignores an unfinished last line, which a killed process may leave.
func (all Journals) Add(text []byte) error {
	for line := range bytes.Lines(text) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break
		}
		head, body, _ := bytes.Cut(line, []byte("\t"))
		fields := strings.Fields(string(head))
		if len(fields) != 3 {
			return fmt.Errorf("not a line of a journal: %.60q", line)
		}
		part, err := strconv.Atoi(fields[1])
		if err != nil {
			return fmt.Errorf("not a line of a journal: %.60q", line)
		}
		name := fields[0]
		if all[name] == nil {
			all[name] = map[int]map[string][]byte{}
		}
		if all[name][part] == nil {
			all[name][part] = map[string][]byte{}
		}
		all[name][part][fields[2]] = body
	}
	return nil
}

// Merge returns the history of the program with the given [Part.Name]. killed says when parts were killed, by their
// IDs. The Slot of each process in the result is the ID of its part. The caller adds the traits, and the disturbances
// that it has caused.
func (all Journals) Merge(name string, program *Program, start time.Time, killed map[int]Moment) (*History, error) {
	h := &History{Program: program, Start: start}
	for _, part := range slices.Sorted(maps.Keys(all[name])) {
		var entries []entry
		for key, text := range all[name][part] {
			var e entry
			if err := json.Unmarshal(text, &e); err != nil {
				return nil, fmt.Errorf("%s of part %d of %s: %w", key, part, name, err)
			}
			entries = append(entries, e)
		}
		h.addPart(part, entries)
		if at, ok := killed[part]; ok {
			h.crash(part, at)
		}
	}
	slices.SortFunc(h.Processes, func(a, b *Process) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(h.Calls, func(a, b *Call) int { return cmp.Compare(a.Began, b.Began) })
	slices.SortFunc(h.Leases, func(a, b *Lease) int { return cmp.Compare(a.Granted, b.Granted) })
	slices.SortFunc(h.Runs, func(a, b *Run) int { return cmp.Compare(a.Job.Granted, b.Job.Granted) })
	h.renumberCalls()
	return h, nil
}

// addPart adds the entries of one part, and restores their pointers.
func (h *History) addPart(part int, entries []entry) {
	processes := map[int]*Process{}
	leases := map[leaseID]*Lease{}
	for _, e := range entries {
		switch {
		case e.Process != nil:
			processes[e.Process.ID] = e.Process
			e.Process.ID += part * processesPerPart
			e.Process.Slot = part
			e.Process.CloseErr = e.CloseErr.restore()
			h.Processes = append(h.Processes, e.Process)
		case e.Call != nil:
			for i, l := range e.Call.Leases {
				leases[leaseID{e.Call.ID, i}] = l.Lease
			}
		case e.Disturbance != nil:
			h.Disturbances = append(h.Disturbances, e.Disturbance)
		case e.Aborted != nil:
			h.Aborted = e.Aborted
		}
	}
	steps := flatten(h.Program.Steps)
	for _, e := range entries {
		switch {
		case e.Call != nil:
			c := e.Call.restore(leases)
			c.Step = steps[e.Call.Step]
			c.Process = processes[e.Call.Process]
			h.Calls = append(h.Calls, c)
			h.Leases = append(h.Leases, c.Leases...)
		case e.Run != nil:
			run := e.Run.Run
			run.Due = e.Run.Due.Sub(h.Start)
			run.Job = leases[e.Run.Job]
			h.Runs = append(h.Runs, run)
		}
	}
}

func (e *callEntry) restore(leases map[leaseID]*Lease) *Call {
	c := e.Call
	c.Attaches = leases[e.Attaches]
	c.Err = e.Err.restore()
	for _, id := range e.Outer {
		c.Outer = append(c.Outer, leases[id])
	}
	for _, saved := range e.Leases {
		l := saved.Lease
		l.Call = c
		l.Root = leases[saved.Root]
		l.Live = saved.Live
		l.UnlockErr = saved.UnlockErr.restore()
		c.Leases = append(c.Leases, l)
	}
	return c
}

// crash ends what a part had left unfinished when it was killed.
func (h *History) crash(part int, at Moment) {
	for _, p := range h.Processes {
		if p.Slot == part && p.Exited == 0 {
			p.Exit = Crashed
			p.Exiting = cmp.Or(p.Exiting, at)
			p.Exited = at
		}
	}
	for _, c := range h.Calls {
		if c.Process.Slot != part || c.Ended != 0 {
			continue
		}
		c.Process.Exit = Crashed
		c.Err = context.Canceled
		c.Ended = at
		c.Cancelled = cmp.Or(c.Cancelled, at)
		c.Answered = cmp.Or(c.Answered, at)
		for _, l := range c.Leases {
			l.Done = cmp.Or(l.Done, at)
		}
	}
}

// renumberCalls gives the calls the IDs that one runner would have given them, also in the results of Once.
func (h *History) renumberCalls() {
	ids := map[int]int{}
	for i, c := range h.Calls {
		ids[c.ID] = i + 1
		c.ID = i + 1
	}
	for _, c := range h.Calls {
		if c.Step.Do == "once" || c.Deleting != 0 {
			c.Result = ids[c.Result]
		}
	}
}
