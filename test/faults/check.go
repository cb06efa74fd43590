package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
)

// grade is how much a finding breaks. The table of guarantees says which ones a store may show under a fault.
type grade int

const (
	late       grade = iota // somebody waits for nothing
	lockBroken              // the lock alone did not protect; the token does
	tokenLost               // the token does not either
	never                   // no fault excuses it
)

// finding is something that the history shows and should not.
type finding struct {
	rule  string
	grade grade
	name  string  // of the lock
	from  instant // when it began, if it took its time
	at    instant // when it was there to be seen
	text  string
}

// hold is one lease, from the request to its end.
type hold struct {
	record         // as it was taken
	end    record  // zero: it was killed
	killed instant // 0: it was not
}

// left returns when the hold was over for its holder.
func (h *hold) left() instant { return cmp.Or(h.end.Ended, h.killed) }

// history is what a trial left, by lock.
type history struct {
	trial
	queue  time.Duration      // of the store
	holds  map[string][]*hold // in the order of Got
	waits  []record           // all requests, with the instants between which they waited
	faults []record
	others []record // that speak for themselves
	ops    int64
}

func newHistory(t trial, queue time.Duration, all []record) *history {
	h := &history{trial: t, queue: queue, holds: map[string][]*hold{}}
	killed := map[string]instant{}
	ends := map[string]record{}
	for _, r := range all {
		switch r.Op {
		case opKill:
			killed[r.Who] = r.Got
		case opEnd:
			ends[fmt.Sprint(r.Who, r.Seq)] = r
		case opFault:
			h.faults = append(h.faults, r)
		}
	}
	for _, r := range all {
		switch r.Op {
		case opHold:
			x := &hold{record: r, end: ends[fmt.Sprint(r.Who, r.Seq)], killed: killed[r.process()]}
			h.holds[r.Name] = append(h.holds[r.Name], x)
			h.waits = append(h.waits, r)
			h.ops += 2
		case opWait:
			h.waits = append(h.waits, r)
			h.ops++
		case opCount:
			h.ops += r.N
		case opSpoil, opZombi, opLeft:
			h.others = append(h.others, r)
		}
	}
	for _, holds := range h.holds {
		slices.SortFunc(holds, func(a, b *hold) int { return cmp.Compare(a.Got, b.Got) })
	}
	return h
}

func (r record) process() string { p, _, _ := strings.Cut(r.Who, "."); return p }

// rules are the invariants, by name.
var rules = []struct {
	name  string
	check func(h *history) []finding
}{
	{"one holder", exclusion},
	{"tokens rise", tokens},
	{"one order", oneOrder},
	{"no lost wake-up", wakeups},
	{"first come, first served", order},
	{"loss is told in time", losses},
	{"the resource is whole", resource},
	{"no renewal after release", zombies},
	{"nothing is left behind", leftovers},
	{"no error without a fault", errorsOf},
}

func (h *history) check() (all []finding) {
	for _, r := range rules {
		for _, f := range r.check(h) {
			f.rule = r.name
			all = append(all, f)
		}
	}
	return all
}

// exclusion: at no instant do leases that say they are held need more than the lock has.
func exclusion(h *history) (found []finding) {
	type edge struct {
		at   instant
		need int
		h    *hold
	}
	for name, holds := range h.holds {
		var edges []edge
		for _, x := range holds {
			if x.end.From != 0 {
				edges = append(edges, edge{x.end.From, x.Need, x}, edge{x.end.To, -x.Need, x})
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
					from = min(from, x.end.From)
					text += fmt.Sprintf(" client %s with token %d for %v;", x.Who, x.Token,
						x.end.To.sub(x.end.From).Round(time.Microsecond))
				}
				found = append(found, finding{grade: lockBroken, name: name, from: from, at: e.at, text: text})
			}
		}
	}
	return found
}

// tokens: who asked after another had the lock gets a larger token, if the two exclude one another. What a client
// passes on inside itself was asked for by the first who had it.
func tokens(h *history) (found []finding) {
	for name, holds := range h.holds {
		kind := kindOf(name)
		if !kind.ordered {
			continue
		}
		first := map[string]instant{}
		for _, x := range holds {
			first[x.ID] = min(cmp.Or(first[x.ID], x.Asked), x.Asked)
		}
		asked := slices.Clone(holds)
		slices.SortFunc(asked, func(a, b *hold) int { return cmp.Compare(first[a.ID], first[b.ID]) })
		var all, alone *hold // the largest tokens of those that had it
		i := 0
		for _, b := range asked {
			for ; i < len(holds) && holds[i].Got < first[b.ID]; i++ {
				a := holds[i]
				if all == nil || a.Token > all.Token {
					all = a
				}
				if a.Need == kind.capacity && (alone == nil || a.Token > alone.Token) {
					alone = a
				}
			}
			a := alone
			if b.Need == kind.capacity {
				a = all
			}
			if a != nil && a.Token >= b.Token {
				found = append(found, finding{grade: tokenLost, name: name, from: a.Got, at: b.Got,
					text: fmt.Sprintf("client %s got %d, and later %s got %d", a.Who, a.Token, b.Who, b.Token)})
			}
		}
	}
	return found
}

// slack is what a machine may add to anything that has a limit. A busy one may add more: see patient.
const slack = 3 * time.Second

// patient returns the slack of a history. The slowest tenth of the releases that asked the store shows how long
// anything takes on that machine just then, and a wake-up may take many such times.
func (h *history) patient() time.Duration {
	var took []time.Duration
	for _, holds := range h.holds {
		for _, x := range holds {
			if d := x.end.Ended.sub(x.end.Asked); x.end.Result == "ok" && d > 50*time.Microsecond {
				took = append(took, d)
			}
		}
	}
	if len(took) == 0 {
		return slack
	}
	slices.Sort(took)
	return max(slack, 30*took[len(took)*9/10])
}

// wakeups: nobody waits for a lock that nobody has, but for a moment; or a TTL, after somebody died or could not be
// reached.
func wakeups(h *history) (found []finding) {
	slack := h.patient()
	for _, w := range h.waits {
		if w.Got.sub(w.Asked) < slack || w.Result == "unsupported operation" {
			continue
		}
		free := w.Asked    // since when the lock is free, as far as we have looked
		hurt := instant(0) // the last time that somebody died or could not be reached
		tell := func(until instant) {
			limit := slack
			if free.sub(hurt) < h.TTL+h.queue+slack { // the dead may still be in the line
				limit += h.TTL + h.queue
			}
			if d := until.sub(free); d > limit {
				found = append(found, finding{grade: late, name: w.Name, from: free, at: until,
					text: fmt.Sprintf("client %s waited for %v while nobody had it", w.Who, d.Round(time.Millisecond))})
			}
		}
		for _, s := range h.spans(w) {
			if s.from >= w.Got {
				break
			}
			if s.from > free {
				tell(s.from)
			}
			if free = max(free, s.to); s.hurt {
				hurt = max(hurt, s.to)
			}
		}
		if free < w.Got {
			tell(w.Got)
		}
	}
	return found
}

// span is a time in which a waiter has nothing to expect.
type span struct {
	from, to instant
	hurt     bool // what follows may take a TTL
}

// spans returns those of a waiter, in order: others have the lock, or a fault goes on that keeps it from the store.
func (h *history) spans(w record) (all []span) {
	for _, x := range h.holds[w.Name] {
		if x.Got < w.Got && x.left() > w.Asked {
			all = append(all, span{x.Got, x.left(), x.killed != 0 || x.end.Result != "ok"})
		}
	}
	for _, f := range h.faults {
		switch {
		case f.Got.add(h.TTL+h.queue+slack) < w.Asked:
		case f.Who == "" || f.Who == w.process():
			all = append(all, span{f.Asked, f.Got, true})
		default: // who died, or comes back, may be next in line
			all = append(all, span{f.Asked, f.Asked, true}, span{f.Got, f.Got, true})
		}
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	return all
}

// order: of two who wait in a line, the one who came a good while before is served first, unless something was broken.
func order(h *history) (found []finding) {
	slack := h.patient()
	for name, holds := range h.holds {
		if !kindOf(name).fair {
			continue
		}
		for i, b := range holds {
			for _, a := range holds[i+1:] {
				if a.Asked.add(slack) < b.Asked && !h.disturbed(a.Asked, a.Got) {
					found = append(found, finding{grade: never, name: name, from: a.Asked, at: a.Got,
						text: fmt.Sprintf("client %s came %v before %s and was served after it",
							a.Who, b.Asked.sub(a.Asked).Round(time.Millisecond), b.Who)})
				}
				if a.Asked > b.Got {
					break
				}
			}
		}
	}
	return found
}

func (h *history) disturbed(from, to instant) bool {
	return slices.ContainsFunc(h.faults, func(f record) bool { return f.Asked < to && f.Got.add(h.TTL) > from })
}

// losses: nobody trusts a lease past its deadline, and who loses one knows before another has it, unless it stood still
// itself.
func losses(h *history) (found []finding) {
	for name, holds := range h.holds {
		for i, a := range holds {
			if a.end.Told == 0 {
				continue
			}
			// which is how exact the deadline is known on a busy machine
			if d := a.end.To.sub(a.end.Trust); d > 100*time.Millisecond {
				found = append(found, finding{grade: lockBroken, name: name, from: a.end.Trust, at: a.end.To,
					text: fmt.Sprintf("client %s trusted its lease %v past the deadline", a.Who,
						d.Round(time.Millisecond))})
			}
			if h.stood(a) {
				continue
			}
			for _, b := range holds[i+1:] {
				if b.Got >= a.end.Told {
					break
				}
				if a.Need+b.Need > kindOf(name).capacity && b.end.From > a.end.To {
					found = append(found, finding{grade: lockBroken, name: name, from: b.Got, at: a.end.Told,
						text: fmt.Sprintf("client %s was told %v after %s had it", a.Who,
							a.end.Told.sub(b.Got).Round(time.Microsecond), b.Who)})
					break
				}
			}
		}
	}
	return found
}

// stood reports whether the holder's process was stopped while it had the lease.
func (h *history) stood(x *hold) bool {
	return slices.ContainsFunc(h.faults, func(f record) bool {
		return f.Name == "client stopped" && f.Who == x.process() && f.Asked < x.left() && f.Got > x.Asked
	})
}

// resource: no write undoes another one.
func resource(h *history) (found []finding) {
	for _, r := range h.others {
		if r.Op != opSpoil {
			continue
		}
		f := finding{grade: lockBroken, name: r.Name, from: r.Got.add(-time.Duration(r.N)), at: r.Got,
			text: fmt.Sprintf("client %s, with the older token %d, wrote the %s number %v after its last look at the "+
				"lease", r.Who, r.Token, r.Result, time.Duration(r.N).Round(time.Millisecond))}
		if r.Result == "fenced" {
			f.grade = tokenLost
		}
		found = append(found, f)
	}
	return found
}

func zombies(h *history) (found []finding) {
	for _, r := range h.others {
		if r.Op == opZombi {
			found = append(found, finding{grade: never, name: r.Name, at: r.Got,
				text: fmt.Sprintf("token %d", r.Token)})
		}
	}
	return found
}

func leftovers(h *history) (found []finding) {
	for _, r := range h.others {
		if r.Op == opLeft {
			found = append(found, finding{grade: never, name: r.Name, at: r.Got, text: r.Result})
		}
	}
	return found
}

// errorsOf: a store that nobody breaks does not fail soon, and one that is broken does not call that a mismatch.
func errorsOf(h *history) (found []finding) {
	for _, w := range h.waits {
		known := w.Result == "" || w.Result == pawl.ErrHeld.Error() || w.Result == "unsupported operation"
		if !known && (len(h.faults) == 0 && w.Got.sub(w.Asked) < time.Second || w.Result == pawl.ErrMismatch.Error()) {
			found = append(found, finding{grade: never, name: w.Name, at: w.Got, text: w.Who + ": " + w.Result})
		}
	}
	return found
}
