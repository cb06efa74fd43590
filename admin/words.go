package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/watch"
)

// Ago returns the time since t, which the browser counts on.
func (s *scene) Ago(t time.Time) g.Node { return s.span("since", t, s.At.Sub(t)) }

// Left returns the time until t.
func (s *scene) Left(t time.Time) g.Node { return s.span("until", t, t.Sub(s.At)) }

// Span is d as a number and its unit.
func (s *scene) Span(d time.Duration) g.Node {
	n, unit := watch.Split(d)
	return nodes{text(fmt.Sprint(n, " ")), el("i", text(unit))}
}

func (s *scene) span(way string, t time.Time, d time.Duration) g.Node {
	return el("time", attr("data-"+way, fmt.Sprint(t.UnixMilli())), when(!s.Live, func() g.Node { return s.Span(d) }))
}

// Clock returns the time of day, with the day if that is another one.
func (s *scene) Clock(t time.Time) string {
	if t.YearDay() != s.At.YearDay() || t.Year() != s.At.Year() {
		return t.Format("2 Jan 15:04")
	}
	return t.Format("15:04:05")
}

// Lead returns the lock that the page speaks of first, or nil.
func (s *scene) Lead() *watch.Row {
	switch {
	case s.Lock:
		return s.Row
	case s.Stuck > 0:
		return &s.Rows[0]
	}
	return nil
}

// Failed returns the stores that do not answer.
func (s *scene) Failed() []*watch.Store {
	return slices.DeleteFunc(slices.Clone(s.Stores), func(x *watch.Store) bool { return s.States[x].Err == nil })
}

// Well returns the names of the stores that answer, in words.
func (s *scene) Well() string {
	var names []string
	for _, x := range s.Stores {
		if st := s.States[x]; st.Err == nil && !st.Good.IsZero() {
			names = append(names, x.Name)
		}
	}
	return and(names)
}

// Known reports whether all names of all stores that answer are known.
func (s *scene) Known() bool {
	return !slices.ContainsFunc(s.Stores, func(x *watch.Store) bool {
		return s.States[x].Err == nil && !s.States[x].Listed
	})
}

func and(words []string) string {
	if n := len(words); n > 1 {
		return strings.Join(words[:n-1], ", ") + " and " + words[n-1]
	}
	return strings.Join(words, "")
}

// Blocked returns those who wait, by program, as far as they are known.
func (s *scene) Blocked(l *watch.Lock) []watch.Crowd {
	all := watch.Crowds(l.Line)
	return all[:min(len(all), 5)]
}

// Hosts returns where the holders are, in few words.
func (s *scene) Hosts(l *watch.Lock) string {
	var hosts []string
	for _, h := range l.Holds {
		if h.Host != "" {
			hosts = append(hosts, watch.Plain(h.Host))
		}
	}
	slices.Sort(hosts)
	if hosts = slices.Compact(hosts); len(hosts) > 3 {
		return fmt.Sprint(hosts[0], " to ", hosts[len(hosts)-1])
	}
	return strings.Join(hosts, ", ")
}

// Holders returns the programs that hold a lock.
func (s *scene) Holders(l *watch.Lock) []watch.Crowd {
	var all []pawl.Holder
	for _, h := range l.Holds {
		all = append(all, h.Holder)
	}
	return watch.Crowds(all)
}

// Kind returns what a lock is used as.
func (s *scene) Kind(l *watch.Lock) string {
	if l.Kind == "permits" {
		return fmt.Sprintf("permits %d/%d", l.Used(), l.Limit)
	}
	return l.Kind
}

// Brief is a name without its middle, if it is very long.
func (s *scene) Brief(name string) string {
	name = watch.Plain(name)
	if r := []rune(name); len(r) > 160 {
		return string(r[:100]) + "…" + string(r[len(r)-40:])
	}
	return name
}

// Split shows a name in two: the second part stays when there is no room.
func (s *scene) Split(name string) [2]string {
	name = s.Brief(name)
	at := strings.LastIndexAny(strings.TrimRight(name, ":/."), ":/.") + 1
	if utf8.RuneCountInString(name[at:]) > 24 {
		r := []rune(name)
		at = len(string(r[:len(r)-12]))
	}
	return [2]string{name[:at], name[at:]}
}

// Unlock returns the command that breaks a hold.
func (s *scene) Unlock(l *watch.Lock, h *watch.Hold) string {
	words := []string{"pawl unlock"}
	if l.Store.URL != "" {
		words = append(words, "--backend "+watch.Quote(l.Store.URL))
	}
	words = append(words, "--fence "+watch.Quote(h.Sign()))
	if strings.HasPrefix(l.Name, "-") {
		words = append(words, "--")
	}
	return strings.Join(append(words, watch.Quote(l.Name)), " ")
}

// Try is a command that shows how a lock looks here.
func (s *scene) Try() string {
	for _, x := range s.Stores {
		if x.URL != "" {
			return "pawl run --backend " + watch.Quote(x.URL) + " hello -- sleep 60"
		}
	}
	return "pawl run hello -- sleep 60"
}

// branch is a level of the tree of names.
type branch struct {
	In string
	N  int
}

// Names returns the branches below the chosen one that have the most locks, by name.
func (s *scene) Names() []branch {
	count := map[string]int{}
	for _, r := range s.Found {
		rest := r.Name[len(s.In):]
		if at := strings.IndexAny(rest, ":/"); at >= 0 && at < 60 {
			count[r.Name[:len(s.In)+at+1]]++
		}
	}
	var out []branch
	for in, n := range count {
		if n > 1 {
			out = append(out, branch{in, n})
		}
	}
	slices.SortFunc(out, func(a, b branch) int { return cmp.Or(-cmp.Compare(a.N, b.N), strings.Compare(a.In, b.In)) })
	out = out[:min(len(out), 8)]
	slices.SortFunc(out, func(a, b branch) int { return strings.Compare(a.In, b.In) })
	return out
}

// More returns how many locks are in none of the branches shown.
func (s *scene) More(shown []branch) int {
	n := len(s.Found)
	for _, b := range shown {
		n -= b.N
	}
	return n
}

// Ended returns the latest holds of the past, the latest first.
func (s *scene) Ended() []watch.Past {
	past := slices.Clone(s.Past)
	slices.Reverse(past)
	return past[:min(len(past), 10)]
}

// Took returns how long a hold of the past lasted.
func (s *scene) Took(p watch.Past) g.Node {
	if p.About {
		return nodes{text("≥ "), s.Span(p.Till.Sub(p.From))}
	}
	return s.Span(p.Till.Sub(p.From))
}

// Sign returns the token of the hold to break, else its ID, in two parts: the second one is to be typed.
func (s *scene) Sign() [2]string {
	text, end := watch.Plain(s.Hold.Sign()), watch.Plain(s.Hold.Last())
	return [2]string{strings.TrimSuffix(text, end), end}
}

// NextIn returns who gets the lock then, if that is known.
func (s *scene) NextIn() *pawl.Holder {
	if len(s.Row.Line) == 0 || len(s.Row.Holds) > 1 {
		return nil
	}
	return &s.Row.Line[0]
}
