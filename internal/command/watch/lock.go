package watch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
)

// Lock is a snapshot of a name in use. It is immutable once published.
type Lock struct {
	Backend   *Backend
	Name      string
	Kind      string
	Limit     int
	Holds     []Hold
	Waiters   int           // -1: not known
	Queue     []pawl.Holder // the waiters that are known, the next one first
	Queued    time.Time     // when the oldest waiter arrived; zero: nobody waits
	Moved     time.Time     // when a hold last began or ended
	UsualHold time.Duration // the median hold time; 0: not known
	Seen      time.Time     // when it was read
	Blockage  Blockage
}

// Hold is one hold of a name.
type Hold struct {
	pawl.Holder               // Since is never zero
	About       bool          // it may have begun before Since
	Until       time.Time     // when it expires unless renewed; zero: not known, or never
	Lease       time.Duration // an estimate of its TTL, which may be longer
	Renewed     time.Time     // when a renewal was last observed; zero: not yet

	maxRemaining time.Duration // the largest Remaining that was read
}

// Past is a hold that has ended.
type Past struct {
	Name     string
	Who      pawl.Holder
	From     time.Time
	About    bool // it may have begun earlier
	Till     time.Time
	Unseen   bool      // it may have ended later: Till is only when it was last seen
	End      string    // "expired", "force-released by …" if that was done here, and otherwise "ended"
	abnormal bool      // it is known that its holder has not finished
	noticed  time.Time // when a read first found it ended
}

// IsLowerBound reports whether the hold may have lasted longer than from From to Till.
func (p Past) IsLowerBound() bool { return p.About || p.Unseen }

const (
	maxHistory    = 20     // ended holds per name
	maxRemembered = 10_000 // names and clients
)

// maxReadGap is how far apart two reads of a lock may be for it to count as watched between them.
const maxReadGap = 3 * pollInterval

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

// record updates a name with what the backend reported to a read that lasted from began to now.
func (s *Backend) record(i pawl.Info, began, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isOutdated(i, began) {
		return
	}
	if w, ok := s.wanted[i.Name]; ok {
		s.wanted[i.Name] = interest{w.at, Reading{At: now}}
	}
	old := s.locks[i.Name]
	if old != nil {
		s.recordEnded(old, i.Holders, now)
	}
	if len(i.Holders) == 0 && i.Waiters <= 0 {
		delete(s.locks, i.Name)
		return
	}
	l := &Lock{Backend: s, Name: i.Name, Kind: i.Kind, Limit: i.Limit, Waiters: i.Waiters, Seen: now}
	for _, h := range i.Holders {
		l.Holds = append(l.Holds, s.hold(old, h, now))
	}
	slices.SortStableFunc(l.Holds, func(a, b Hold) int { return a.Since.Compare(b.Since) })
	s.queue(l, old, i.Line)
	l.UsualHold = s.usual(i.Name)
	if l.Kind == "" && old != nil {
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
	l.Blockage = blockageOf(l, old)
	s.locks[i.Name] = l
}

// isOutdated reports whether a read shows a hold that another read has meanwhile found ended.
func (s *Backend) isOutdated(i pawl.Info, began time.Time) bool {
	for _, p := range s.past[i.Name] {
		isShown := slices.ContainsFunc(i.Holders, func(h pawl.Holder) bool { return h.ID == p.Who.ID })
		if isShown && p.noticed.After(began) {
			return true
		}
	}
	return false
}

// hold merges a hold as reported now with what is known of it from earlier reads.
func (s *Backend) hold(old *Lock, h pawl.Holder, now time.Time) Hold {
	client, _, _ := strings.Cut(h.ID, ":")
	if h.Label != "" {
		if len(s.clients) > maxRemembered {
			clear(s.clients)
		}
		s.clients[client] = h
	}
	out := Hold{Holder: h, maxRemaining: h.Remaining}
	if h.Remaining > 0 {
		out.Until = now.Add(h.Remaining)
	}
	if old != nil {
		if at := slices.IndexFunc(old.Holds, func(x Hold) bool { return x.ID == h.ID }); at >= 0 {
			before := old.Holds[at]
			out.About, out.Renewed, out.Lease = before.About, before.Renewed, before.Lease
			out.maxRemaining = max(out.maxRemaining, before.maxRemaining)
			if out.Since.IsZero() {
				out.Since = before.Since
			}
			// The remaining TTL is delayed by the network, and some backends report it in whole seconds.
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
		out.Since, out.About = now, old == nil || now.Sub(old.Seen) > maxReadGap
	} else if out.Since.After(now) {
		out.Since = now
	}
	return out
}

// queue records who waits, and since when.
func (s *Backend) queue(l, old *Lock, queue []pawl.Holder) {
	if l.Waiters == 0 {
		return
	}
	for _, w := range queue {
		if old != nil && w.Since.IsZero() {
			if at := slices.IndexFunc(old.Queue, func(x pawl.Holder) bool { return x.ID == w.ID }); at >= 0 {
				w.Since = old.Queue[at].Since
			}
		}
		if w.Since.IsZero() || w.Since.After(l.Seen) {
			w.Since = l.Seen
		}
		if w.Label == "" {
			client, _, _ := strings.Cut(w.ID, ":")
			p := s.clients[client]
			w.Label, w.Host, w.PID = p.Label, p.Host, p.PID
		}
		l.Queue = append(l.Queue, w)
	}
	switch {
	case l.Waiters < 0:
	case len(l.Queue) > 0:
		l.Queued = slices.MinFunc(l.Queue, func(a, b pawl.Holder) int { return a.Since.Compare(b.Since) }).Since
	case old != nil && !old.Queued.IsZero():
		l.Queued = old.Queued
	default:
		l.Queued = l.Seen
	}
}

// recordEnded adds the holds that have ended to the history.
func (s *Backend) recordEnded(old *Lock, now []pawl.Holder, at time.Time) {
	for _, h := range old.Holds {
		if Kept(h.Holder) || slices.ContainsFunc(now, func(x pawl.Holder) bool { return x.ID == h.ID }) {
			continue
		}
		p := s.pastOf(old, &h, now, at)
		if end, ok := s.forced[h.ID]; ok {
			p.End, p.abnormal = end, true
			delete(s.forced, h.ID)
		}

		if s.past[old.Name] == nil && len(s.past) >= maxRemembered {
			for name := range s.past {
				delete(s.past, name)
				break
			}
		}
		all := append(s.past[old.Name], p)
		s.past[old.Name] = slices.Clone(all[max(0, len(all)-maxHistory):])
		s.last = &p
	}
}

// pastOf returns what is known of the hold h of old, which a read at the given time has found replaced by the holders
// now. No backend records how a hold has ended: a release looks like a force-release, or like a loss of data.
func (s *Backend) pastOf(old *Lock, h *Hold, now []pawl.Holder, at time.Time) Past {
	liveness, gap := h.Liveness(), at.Sub(old.Seen)
	p := Past{Name: old.Name, Who: h.Holder, From: h.Since, About: h.About, Till: old.Seen, End: "ended",
		abnormal: liveness == Overdue, noticed: at}

	// In a large backend, reads are far apart. A gap of 5 s still dates the end of a hold that has lasted for a minute.
	p.Unseen = s.state.failed.After(old.Seen) || gap > max(maxReadGap, old.Seen.Sub(h.Since)/4)
	if p.Unseen {
		return p
	}

	p.Till = old.Seen.Add(gap / 2)
	for _, n := range now { // it ended no later than the next one began
		// If the hold was young when it was seen, many short ones may lie between the two.
		isSuccessor := old.Seen.Sub(h.Since) >= pollInterval/4 || n.Since.Before(p.Till)
		if isSuccessor && n.Since.After(old.Seen) && n.Since.Before(at) {
			p.Till = n.Since
		}
	}
	if (liveness == Overdue || liveness == Detached) && gap <= maxReadGap && !at.Before(h.Until) {
		p.End, p.abnormal = "expired", true
	}
	return p
}

// usual returns the median duration of the ended holds, or 0 if there are too few. It leaves out those whose duration is
// not known, and those whose holder is known not to have finished.
func (s *Backend) usual(name string) time.Duration {
	var took []time.Duration
	for _, p := range s.past[name] {
		if !p.abnormal && !p.IsLowerBound() {
			took = append(took, p.Till.Sub(p.From))
		}
	}
	if len(took) < 3 {
		return 0
	}
	slices.SortFunc(took, cmp.Compare)
	return max(took[len(took)/2], time.Millisecond)
}

// Past returns the ended holds of a name, the latest last.
func (s *Backend) Past(name string) []Past {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.past[name]
}

// ForceRelease is [Steal] on behalf of a user, whom the history of the name then shows.
func (s *Backend) ForceRelease(ctx context.Context, name string, h pawl.Holder, by string) error {
	began := time.Now()
	_, err := Steal(ctx, s.Client, name, h) // The callers report only the release of h.
	switch {
	case err == nil:
		s.recordForced(name, h.ID, began, "force-released by "+by)
	case errors.Is(err, pawl.ErrUnknown):
		s.recordForced(name, h.ID, began, "ended after an unconfirmed force-release by "+by)
	}
	if err == nil || errors.Is(err, pawl.ErrNotHeld) {
		s.ReadLock(ctx, name) // If this fails, a later poll shows the change.
	}
	return err
}

// recordForced sets the Past.End of a hold, whether or not a poll has already found it ended.
// An earlier hold of another client may have had the same ID, so only those count that have ended since began.
func (s *Backend) recordForced(name, id string, began time.Time, end string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.IndexFunc(s.past[name], func(p Past) bool { return p.Who.ID == id && !p.noticed.Before(began) })
	if at < 0 {
		if len(s.forced) > maxRemembered {
			clear(s.forced)
		}
		s.forced[id] = end
		return
	}

	past := slices.Clone(s.past[name]) // Readers may have the old one.
	past[at].End, past[at].abnormal = end, true
	s.past[name] = past
	if s.last.Who.ID == id {
		s.last = &past[at]
	}
}
