package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// exclusion checks that the valid leases of a lock never exceed its capacity.
func exclusion(h *history) (found []finding) {
	type edge struct {
		at   instant
		need int
		h    *hold
	}
	for name, holds := range h.holds {
		var edges []edge
		for _, x := range holds {
			if x.release.From != 0 {
				edges = append(edges, edge{x.release.From, x.Need, x}, edge{x.release.To, -x.Need, x})
			}
		}
		slices.SortFunc(edges, func(a, b edge) int {
			return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.need, b.need))
		})
		sum, in := 0, map[*hold]bool{}
		for _, e := range edges {
			if sum += e.need; e.need < 0 {
				delete(in, e.h)
				continue
			}
			if in[e.h] = true; sum > kindOf(name).capacity {
				text, from := "at once:", e.at
				for x := range in {
					from = min(from, x.release.From)
					text += fmt.Sprintf(" %s with token %d for %v;", h.describe(x.record), x.Token,
						x.release.To.sub(x.release.From).Round(time.Microsecond))
				}
				found = append(found, finding{severity: lockBroken, name: name, from: from, at: e.at, text: text})
			}
		}
	}
	return found
}

// liveContexts checks that the contexts of two leases of an exclusive lock are never live at the same time.
func liveContexts(h *history) (found []finding) {
	for name, holds := range h.holds {
		if kindOf(name).capacity != 1 {
			continue
		}
		holds = slices.DeleteFunc(slices.Clone(holds), func(x *hold) bool { return x.release.From == 0 })
		slices.SortFunc(holds, func(a, b *hold) int { return cmp.Compare(a.release.From, b.release.From) })
		var latest *hold // of the earlier holds, the one whose context was live the longest
		for _, x := range holds {
			if latest != nil && latest.release.LiveUntil > x.release.From {
				found = append(found, finding{severity: lockBroken, name: name, from: x.release.From,
					at: latest.release.LiveUntil,
					text: fmt.Sprintf("the context of %s was live %v after %s acquired the lock",
						h.describe(latest.record), latest.release.LiveUntil.sub(x.release.From).Round(time.Millisecond),
						h.describe(x.record))})
			}
			if latest == nil || x.release.LiveUntil > latest.release.LiveUntil {
				latest = x
			}
		}
	}
	return found
}

// tokens checks that a hold gets a larger token than every conflicting hold that was granted before it was requested.
// Leases that are handed off inside a process count as requested when the first of them was.
func tokens(h *history) (found []finding) {
	for name, holds := range h.holds {
		kind := kindOf(name)
		if !kind.ordered {
			continue
		}
		first := map[string]instant{}
		for _, x := range holds {
			first[x.ID] = min(cmp.Or(first[x.ID], x.Start), x.Start)
		}
		byStart := slices.Clone(holds)
		slices.SortFunc(byStart, func(a, b *hold) int { return cmp.Compare(first[a.ID], first[b.ID]) })
		var all, exclusive *hold // the earlier holds with the largest tokens
		i := 0
		for _, b := range byStart {
			for ; i < len(holds) && holds[i].End < first[b.ID]; i++ {
				a := holds[i]
				if all == nil || a.Token > all.Token {
					all = a
				}
				if a.Need == kind.capacity && (exclusive == nil || a.Token > exclusive.Token) {
					exclusive = a
				}
			}
			a := exclusive
			if b.Need == kind.capacity {
				a = all
			}
			if a != nil && a.Token >= b.Token {
				found = append(found, finding{severity: tokenBroken, name: name, from: a.End, at: b.End,
					text: fmt.Sprintf("client %s got %d, and later %s got %d", a.Who, a.Token, b.Who, b.Token)})
			}
		}
	}
	return found
}

// losses checks that no lease is valid past its deadline, and that a holder learns of a loss before the next holder
// begins, unless it was stalled itself.
func losses(h *history) (found []finding) {
	for name, holds := range h.holds {
		for i, a := range holds {
			if a.release.Noticed == 0 {
				continue
			}
			// On a busy machine, the deadline is only known to within this tolerance.
			if d := a.release.To.sub(a.release.Deadline); d > 100*time.Millisecond {
				found = append(found, finding{severity: lockBroken, name: name,
					from: a.release.Deadline, at: a.release.To,
					text: fmt.Sprintf("client %s trusted its lease %v past the deadline", a.Who,
						d.Round(time.Millisecond))})
			}
			if h.stalled(a) {
				continue
			}
			for _, b := range holds[i+1:] {
				if b.End >= a.release.Noticed {
					break
				}
				if a.Need+b.Need > kindOf(name).capacity && b.release.From > a.release.To {
					found = append(found, finding{severity: lockBroken, name: name, from: b.End, at: a.release.Noticed,
						text: fmt.Sprintf("client %s learned of its loss %v after %s acquired the lock", a.Who,
							a.release.Noticed.sub(b.End).Round(time.Microsecond), b.Who)})
					break
				}
			}
		}
	}
	return found
}

// stalled reports whether the holder could not run while it had the lease: its process was paused, or its own call may
// have been running a blocked hook.
func (h *history) stalled(x *hold) bool {
	return slices.ContainsFunc(h.injected, func(f record) bool {
		return (f.Name == clientPaused || f.Name == hooksBlocked) && f.Who == x.process() &&
			f.Start < x.over() && f.End > x.Start
	})
}

// lostUpdates checks that no write to the resource overwrote the write of another holder.
func lostUpdates(h *history) (found []finding) {
	for _, r := range h.others {
		if r.Op != opLostUpdate {
			continue
		}
		f := finding{severity: lockBroken, name: r.Name, from: r.End.add(-time.Duration(r.N)), at: r.End,
			text: fmt.Sprintf("client %s, with the older token %d, wrote the %s counter %v after it last checked "+
				"its lease", r.Who, r.Token, r.Result, time.Duration(r.N).Round(time.Millisecond))}
		if r.Result == "fenced" {
			f.severity = tokenBroken
		}
		found = append(found, f)
	}
	return found
}

// lateRenewals reports what observedDriver recorded.
func lateRenewals(h *history) (found []finding) {
	for _, r := range h.others {
		if r.Op == opLateRenewal {
			found = append(found, finding{severity: never, name: r.Name, at: r.End,
				text: fmt.Sprintf("token %d", r.Token)})
		}
	}
	return found
}
