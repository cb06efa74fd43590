package watch

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// View is all that is known at one moment: first what is stuck, then what is odd, by waiters × time, then the rest by
// name.
type View struct {
	At      time.Time
	Rows    []Row
	Stuck   int // the first rows
	Odd     int // the rows behind those
	Waiting int // who wait for a lock; candidates in an election do not
	Queued  time.Time
	Last    *Past // the latest end of a hold
	Counts  map[*Store]int
	States  map[*Store]State
}

// Trouble is how much a lock hurts.
type Trouble uint8

const (
	Quiet Trouble = iota
	Odd           // worth a look
	Stuck         // somebody waits, and nothing moves for far longer than usual
)

func (t Trouble) String() string { return [...]string{"", "odd", "stuck"}[t] }

// Row is a lock, judged.
type Row struct {
	*Lock
	Trouble
	Remark Remark
	hurts  time.Duration
}

// Remark says what is odd, in words that end with a time.
type Remark struct {
	Text  string
	Since time.Time // the time since then stands behind Text
	Until time.Time // or the time until then
}

// View returns what is known now. It is made when somebody asks, at most twice a second.
func (b *Board) View() *View {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); b.view == nil || now.Sub(b.view.At) > every/2 {
		b.view = b.see(now)
	}
	return b.view
}

func (b *Board) see(now time.Time) *View {
	v := &View{At: now, Counts: map[*Store]int{}, States: map[*Store]State{}}
	for _, s := range b.Stores {
		s.mu.Lock()
		v.Counts[s], v.States[s] = len(s.locks), s.state
		for _, l := range s.locks {
			r := l.Judge(now)
			if v.Rows = append(v.Rows, r); r.Waiters > 0 && r.Kind != "leader" {
				v.Waiting += r.Waiters
				if v.Queued.IsZero() || r.Queued.Before(v.Queued) {
					v.Queued = r.Queued
				}
			}
			switch r.Trouble {
			case Stuck:
				v.Stuck++
			case Odd:
				v.Odd++
			}
		}
		if s.last != nil && (v.Last == nil || s.last.Till.After(v.Last.Till)) {
			v.Last = s.last
		}
		s.mu.Unlock()
	}
	slices.SortFunc(v.Rows, func(a, b Row) int {
		return cmp.Or(-cmp.Compare(a.Trouble, b.Trouble), -cmp.Compare(a.hurts, b.hurts),
			strings.Compare(a.Name, b.Name), strings.Compare(a.Store.Name, b.Store.Name))
	})
	return v
}

// Find returns the row of a name, or nil.
func (v *View) Find(s *Store, name string) *Row {
	s.mu.Lock()
	l := s.locks[name]
	s.mu.Unlock()
	if l == nil {
		return nil
	}
	r := l.Judge(v.At)
	return &r
}

// A lock is stuck when nothing moved for so long, and somebody waits.
const (
	timesUsual = 10
	atLeast    = 10 * time.Second
)

// If it is not known how long it is usually held, it is stuck when all who wait have lost so much time together.
const (
	lost    = 10 * time.Minute
	eachOne = time.Minute
	patient = 30 * time.Second // a longer wait is odd
)

// Judge says whether a lock needs somebody.
func (l *Lock) Judge(now time.Time) Row {
	r := Row{Lock: l}
	waited, still := time.Duration(0), now.Sub(l.Moved)
	if l.Kind != "leader" && !l.Queued.IsZero() { // candidates wait for as long as all is well
		waited = now.Sub(l.Queued)
	}
	full := l.Limit > 0 && l.Used() >= l.Limit
	var never, fading *Hold
	for i := range l.Holds {
		switch h := &l.Holds[i]; h.Life(now) {
		case Never:
			never = h
		case Fading:
			fading = h
		}
	}
	switch {
	case waited > 0 && l.Usual > 0 && still > max(timesUsual*l.Usual, atLeast):
		r.Trouble, r.Remark.Text = Stuck, "long, usually "+Short(l.Usual)
	case l.Usual == 0 && min(waited, still) > max(eachOne, lost/time.Duration(max(l.Waiters, 1))):
		r.Trouble, r.Remark = Stuck, Remark{Text: "first waits", Since: l.Queued}
	case fading != nil:
		r.Trouble, r.Remark = Odd, Remark{Text: "not renewed, free in", Until: fading.Until}
	case never != nil:
		r.Trouble, r.Remark.Text = Odd, "never expires"
	case waited > patient && full:
		r.Trouble, r.Remark = Odd, Remark{Text: "full, first waits", Since: l.Queued}
	case waited > patient:
		r.Trouble, r.Remark = Odd, Remark{Text: "first waits", Since: l.Queued}
	case len(l.Holds) == 0:
		r.Remark.Text = "free, the next one comes"
	}
	if r.Trouble != Quiet {
		r.hurts = time.Duration(max(l.Waiters, 0)) * still.Round(time.Second)
	}
	return r
}

// Life is whether a holder still cares for its hold.
type Life uint8

const (
	Unknown Life = iota // it was not watched for long enough
	Alive               // renewed as it should be
	Fading              // not renewed in time: it will end by itself
	Never               // it does not end by itself
	Session             // the store ends it with its holder's session
)

// Life judges by how much is left: a holder renews when a third of its time is over.
func (h *Hold) Life(now time.Time) Life {
	switch {
	case h.Remaining < 0:
		return Never
	case h.Until.IsZero():
		return Session
	case h.Until.Sub(now) < h.Lease*6/10:
		return Fading
	case h.Renewed.IsZero():
		return Unknown
	}
	return Alive
}
