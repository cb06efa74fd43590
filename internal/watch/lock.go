package watch

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
)

// Lock is a name in use. It is not changed any more once it can be seen.
type Lock struct {
	Store   *Store
	Name    string
	Kind    string
	Limit   int
	Holds   []Hold
	Waiters int           // -1: not known
	Line    []pawl.Holder // who waits, the next one first, as far as it is known
	Queued  time.Time     // somebody has waited since; zero: nobody waits
	Moved   time.Time     // a hold began or ended last
	Usual   time.Duration // a hold usually lasts so long; 0: not known
	Seen    time.Time
}

// Hold is one hold of a name.
type Hold struct {
	pawl.Holder               // Since is never zero
	About       bool          // it may have begun before Since
	Until       time.Time     // it ends then unless it is renewed; zero: the store does not tell, or it never ends
	Lease       time.Duration // the most that was seen to be left
	Renewed     time.Time     // when it was seen to be renewed; zero: not yet

	first time.Time
}

// Past is a hold that has ended.
type Past struct {
	Name     string
	Who      pawl.Holder
	From     time.Time
	About    bool // it may have begun earlier
	Till     time.Time
	End      string // "released", "ran out", "broken by …"
	released bool
}

const (
	keep     = 20     // holds in the past of a name
	memories = 10_000 // names and clients that are remembered
)

// Used returns the number of permits that are taken.
func (l *Lock) Used() (n int) {
	for _, h := range l.Holds {
		n += max(h.Permits, 1)
	}
	return n
}

// Oldest returns the hold that began first, or nil.
func (l *Lock) Oldest() *Hold {
	if len(l.Holds) == 0 {
		return nil
	}
	return &l.Holds[0]
}

// saw takes in what a store says of a name.
func (s *Store) saw(i pawl.Info, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w, ok := s.wanted[i.Name]; ok {
		s.wanted[i.Name] = want{w.at, true}
	}
	old := s.locks[i.Name]
	if old != nil {
		s.gone(old, i.Holders, now)
	}
	if len(i.Holders) == 0 && i.Waiters <= 0 {
		delete(s.locks, i.Name)
		return
	}
	l := &Lock{Store: s, Name: i.Name, Kind: i.Kind, Limit: i.Limit, Waiters: i.Waiters, Seen: now}
	for _, h := range i.Holders {
		l.Holds = append(l.Holds, s.hold(old, h, now))
	}
	slices.SortStableFunc(l.Holds, func(a, b Hold) int { return a.Since.Compare(b.Since) })
	s.line(l, old, i.Line)
	if l.Usual = s.usual(i.Name); l.Kind == "" && old != nil {
		l.Kind, l.Limit = old.Kind, old.Limit
	}
	l.Moved = now
	if n := len(l.Holds); n > 0 {
		l.Moved = l.Holds[n-1].Since
	}
	if old != nil {
		for _, h := range old.Holds {
			if !slices.ContainsFunc(l.Holds, func(x Hold) bool { return x.ID == h.ID }) {
				l.Moved = now
			}
		}
		if old.Moved.After(l.Moved) {
			l.Moved = old.Moved
		}
	}
	s.locks[i.Name] = l
}

// hold is a hold as the store tells it now, with what is known of it from before.
func (s *Store) hold(old *Lock, h pawl.Holder, now time.Time) Hold {
	client, _, _ := strings.Cut(h.ID, ":")
	if h.Label != "" {
		if len(s.people) > memories {
			clear(s.people)
		}
		s.people[client] = h
	}
	out := Hold{Holder: h, first: now}
	if h.Remaining > 0 {
		out.Until = now.Add(h.Remaining)
	}
	if old != nil {
		if at := slices.IndexFunc(old.Holds, func(x Hold) bool { return x.ID == h.ID }); at >= 0 {
			before := old.Holds[at]
			out.first, out.About, out.Renewed, out.Lease = before.first, before.About, before.Renewed, before.Lease
			if out.Since.IsZero() {
				out.Since = before.Since
			}
			// What is left comes over a network and, from some stores, in whole seconds.
			slack := min(before.Lease/10+200*time.Millisecond, 1200*time.Millisecond)
			switch moved := out.Until.Sub(before.Until); {
			case h.Remaining <= 0 || before.Until.IsZero():
			case moved > slack:
				out.Renewed = now
			case moved > -slack:
				out.Until = before.Until
			}
		}
	}
	out.Lease = max(out.Lease, h.Remaining.Round(time.Second))
	if out.Since.IsZero() {
		out.Since, out.About = now, old == nil || now.Sub(old.Seen) > 3*every
	} else if out.Since.After(now) {
		out.Since = now
	}
	return out
}

// line says who waits, and since when.
func (s *Store) line(l, old *Lock, line []pawl.Holder) {
	if l.Waiters == 0 {
		return
	}
	for _, w := range line {
		if old != nil && w.Since.IsZero() {
			if at := slices.IndexFunc(old.Line, func(x pawl.Holder) bool { return x.ID == w.ID }); at >= 0 {
				w.Since = old.Line[at].Since
			}
		}
		if w.Since.IsZero() || w.Since.After(l.Seen) {
			w.Since = l.Seen
		}
		if w.Label == "" {
			client, _, _ := strings.Cut(w.ID, ":")
			p := s.people[client]
			w.Label, w.Host, w.PID = p.Label, p.Host, p.PID
		}
		l.Line = append(l.Line, w)
	}
	switch {
	case l.Waiters < 0:
	case len(l.Line) > 0:
		l.Queued = slices.MinFunc(l.Line, func(a, b pawl.Holder) int { return a.Since.Compare(b.Since) }).Since
	case old != nil && !old.Queued.IsZero():
		l.Queued = old.Queued
	default:
		l.Queued = l.Seen
	}
}

// gone writes down the holds that have ended.
func (s *Store) gone(old *Lock, now []pawl.Holder, at time.Time) {
	for _, h := range old.Holds {
		if slices.ContainsFunc(now, func(x pawl.Holder) bool { return x.ID == h.ID }) {
			continue
		}
		p := Past{Name: old.Name, Who: h.Holder, From: h.Since, About: h.About,
			Till: old.Seen.Add(at.Sub(old.Seen) / 2), End: "released", released: true}
		for _, n := range now { // the next one came when it ended, or later
			if n.Since.After(old.Seen) && n.Since.Before(at) {
				p.Till = n.Since
			}
		}
		if by, ok := s.broken[h.ID]; ok {
			p.End, p.released = "broken by "+by, false
			delete(s.broken, h.ID)
		} else if !h.Until.IsZero() && !at.Before(h.Until) {
			p.End, p.released = "ran out", false
		}
		if s.past[old.Name] == nil && len(s.past) >= memories {
			for name := range s.past {
				delete(s.past, name)
				break
			}
		}
		all := append(s.past[old.Name], p)
		s.past[old.Name] = slices.Clone(all[max(0, len(all)-keep):])
		s.last = &p
	}
}

// usual returns the median of the holds that were released, once there are some.
func (s *Store) usual(name string) time.Duration {
	var took []time.Duration
	for _, p := range s.past[name] {
		if p.released && !p.About {
			took = append(took, p.Till.Sub(p.From))
		}
	}
	if len(took) < 3 {
		return 0
	}
	slices.SortFunc(took, cmp.Compare)
	return max(took[len(took)/2], time.Second)
}

// Past returns who had a name before, the latest last.
func (s *Store) Past(name string) []Past {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.past[name]
}

// Broke says that a hold was broken by somebody here.
func (s *Store) Broke(id, by string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.broken) > memories {
		clear(s.broken)
	}
	s.broken[id] = by
}
