package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// timeline returns a program as text, followed by its events and those of the trial, in order.
func (h *history) timeline(p programHistory) string {
	type event struct {
		at   workload.Moment
		text string
	}
	var events []event
	add := func(at workload.Moment, format string, args ...any) {
		if at != 0 {
			events = append(events, event{at, fmt.Sprintf(format, args...)})
		}
	}
	for _, r := range h.records {
		if r.Start != 0 {
			add(r.Start.sub(h.origin), "-- %s %s, client %d, for %v", r.Op, r.Name, r.Client, max(0, r.End.sub(r.Start)))
		}
	}
	for _, process := range p.history.Processes {
		add(process.Exiting, "%v is %s", process, process.Exit)
	}
	for _, c := range p.history.Calls {
		add(c.Began, "%v calls %s %v, try: %v, inside %v", c, c.Step.Do, c.Step.Locks, c.Step.Try, c.Outer)
		add(c.Cancelled, "%v is cancelled", c)
		add(c.Ended, "%v returns %v", c, c.Err)
	}
	for _, l := range p.history.Leases {
		add(l.Granted, "%v is granted, hold %s; valid until %v, live until %v", l, l.Hold, l.Valid, l.Live)
		add(l.Done, "%v ends its work, finished: %v, lost: %q", l, l.Finished, l.Lost)
		add(l.Unlocked, "%v is unlocked: %v", l, l.UnlockErr)
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })

	var b strings.Builder
	fmt.Fprintf(&b, "%v\n\n", p.Program)
	for _, e := range events {
		fmt.Fprintf(&b, "%10.6f %s\n", e.at.Seconds(), e.text)
	}
	return b.String()
}
