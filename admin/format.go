package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// asOf returns the page for the parts that show an old reading. Their times are those of that reading, and stand still.
func (s *pageData) asOf(read time.Time) *pageData {
	old := *s
	old.stopped = read
	return &old
}

// now returns the time from which Ago and Left count.
func (s *pageData) now() time.Time { return cmp.Or(s.stopped, s.At) }

// Ago returns the time since t, which the browser keeps counting.
func (s *pageData) Ago(t time.Time) g.Node { return s.span("since", t, s.now().Sub(t)) }

// Left returns the time until t.
func (s *pageData) Left(t time.Time) g.Node { return s.span("until", t, t.Sub(s.now())) }

// Span is d as a number and its unit.
func (s *pageData) Span(d time.Duration) g.Node {
	n, unit := watch.Split(d)
	return nodes{text(fmt.Sprint(n, " ")), el("i", text(unit))}
}

func (s *pageData) span(way string, t time.Time, d time.Duration) g.Node {
	if !s.stopped.IsZero() {
		return el("time", s.Span(d))
	}
	return el("time", attr("data-"+way, fmt.Sprint(t.UnixMilli())), when(!s.Live, func() g.Node { return s.Span(d) }))
}

// Clock returns the time of day, with the day if that is another one.
func (s *pageData) Clock(t time.Time) string { return watch.Clock(t, s.At) }

// tickTime names a tick in the server's time zone. Ticks have different names also if they are only a millisecond
// apart, or in the hour that a clock change repeats.
func (s *pageData) tickTime(tick time.Time) string {
	return strings.TrimSuffix(s.zonedTick(tick), s.At.Format(" MST"))
}

// zonedTick is tickTime with the zone, even if that is the one in the header.
func (s *pageData) zonedTick(tick time.Time) string {
	return s.Clock(tick) + tick.In(s.At.Location()).Format(".999 MST")
}

// exactTick formats a tick as pawl job prints and accepts it.
func exactTick(tick time.Time) string { return tick.Local().Format(time.RFC3339Nano) }

// Featured returns the lock that the summary is about, or nil.
func (s *pageData) Featured() *watch.Row {
	switch {
	case s.kind == oneLock:
		return s.Row
	case s.Stuck > 0:
		return &s.Rows[0]
	}
	return nil
}

// Failed returns the failing backends that concern this page.
func (s *pageData) Failed() []*watch.Backend {
	return slices.DeleteFunc(slices.Clone(s.Backends), func(x *watch.Backend) bool { return s.States[x].Err == nil })
}

// Available returns the names of the backends that respond, as an English list.
func (s *pageData) Available() string {
	var names []string
	for _, x := range s.Backends {
		if s.States[x].Available() {
			names = append(names, x.Name)
		}
	}
	return and(names)
}

// HasAllLocks reports whether the rows are all locks that the page is about.
func (s *pageData) HasAllLocks() bool {
	return !slices.ContainsFunc(s.Backends, func(x *watch.Backend) bool { return s.States[x].LocksMissing() != nil })
}

// hasAllJobs is HasAllLocks for the jobs.
func (s *pageData) hasAllJobs() bool {
	return !slices.ContainsFunc(s.Backends, func(x *watch.Backend) bool { return s.States[x].JobsMissing() != nil })
}

// countFound returns how many locks and jobs match the query.
func (s *pageData) countFound() int { return len(s.Found) + len(s.FoundJobs) }

func and(words []string) string {
	if n := len(words); n > 1 {
		return strings.Join(words[:n-1], ", ") + " and " + words[n-1]
	}
	return strings.Join(words, "")
}

// WaiterGroups returns the largest groups of known waiters.
func (s *pageData) WaiterGroups(l *watch.Lock) []watch.Group {
	all := watch.Groups(l.Queue)
	return all[:min(len(all), 5)]
}

// Hosts returns a short list of the holders' hosts.
func (s *pageData) Hosts(l *watch.Lock) string {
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

// Holders returns the holders of a lock, grouped by label.
func (s *pageData) Holders(l *watch.Lock) []watch.Group {
	var all []pawl.Holder
	for _, h := range l.Holds {
		all = append(all, h.Holder)
	}
	return watch.Groups(all)
}

// Kind returns what a lock is used as.
func (s *pageData) Kind(l *watch.Lock) string {
	if l.Kind == "permits" {
		return fmt.Sprintf("permits %d/%d", l.Used(), l.Limit)
	}
	return l.Kind
}

// Split cuts a name in two. The second part stays visible when space is short.
func (s *pageData) Split(name string) [2]string {
	name = watch.Abbreviate(name)
	at := strings.LastIndexAny(strings.TrimRight(name, ":/."), ":/.") + 1
	if len(name[at:]) > 24 { // in bytes, since a Chinese character is about as wide as two letters
		r := []rune(name)
		at = len(string(r[:max(0, len(r)-12)]))
	}
	return [2]string{name[:at], name[at:]}
}

// UnlockCommand returns the command that force-releases a hold.
func (s *pageData) UnlockCommand(l *watch.Lock, h *watch.Hold) string {
	return "pawl unlock" + backendFlags(l.Backend) + " --token " + watch.Quote(h.Identifier()) + " " + nameOperand(l.Name)
}

// nameOperand returns a name as the last operand of a command.
func nameOperand(name string) string {
	if strings.HasPrefix(name, "-") {
		return "-- " + watch.Quote(name)
	}
	return watch.Quote(name)
}

// ExampleCommand returns a command whose lock appears on this page.
func (s *pageData) ExampleCommand() string {
	flags := ""
	if i := slices.IndexFunc(s.Backends, func(x *watch.Backend) bool { return x.URL != "" }); i >= 0 {
		flags = backendFlags(s.Backends[i])
	}
	return "pawl run" + flags + " hello -- sleep 60"
}

// backendFlags returns the flags that make a pawl command use the backend, each after a space.
func backendFlags(x *watch.Backend) (flags string) {
	if x.URL != "" {
		flags += " --backend " + watch.Quote(x.URL)
	}
	if x.KeyPrefix != "" {
		flags += " --prefix " + watch.Quote(x.KeyPrefix)
	}
	return flags
}

// branch is a level of the tree of names.
type branch struct {
	In string
	N  int
}

// Names returns the largest branches of locks and jobs below the selected prefix, sorted by name.
func (s *pageData) Names() []branch {
	count := map[string]int{}
	add := func(name string) {
		rest := name[min(len(s.In), len(name)):]
		if at := strings.IndexAny(rest, ":/"); at >= 0 && at < 60 {
			count[name[:len(s.In)+at+1]]++
		}
	}
	for _, r := range s.Found {
		name := r.Name
		if job, isTick := watch.JobOfTick(name); isTick { // The colons of its time separate no levels.
			name = job
		}
		add(name)
	}
	for _, j := range s.FoundJobs {
		add(j.Name)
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

// More returns how many locks and jobs are in none of the branches shown.
func (s *pageData) More(shown []branch) int {
	n := s.countFound()
	for _, b := range shown {
		n -= b.N
	}
	return n
}

// History returns the most recent ended holds, the latest first.
func (s *pageData) History() []watch.Past {
	past := slices.Clone(s.Past)
	slices.Reverse(past)
	return past[:min(len(past), 10)]
}

// HeldFor returns the age of a hold, for a table.
func (s *pageData) HeldFor(h *watch.Hold) g.Node {
	return nodes{when(h.About, func() g.Node { return text("≥ ") }), s.Ago(h.Since)}
}

// Took returns how long an ended hold lasted.
func (s *pageData) Took(p watch.Past) g.Node {
	if p.IsLowerBound() {
		return nodes{text("≥ "), s.Span(p.Till.Sub(p.From))}
	}
	return s.HoldTime(p.Till.Sub(p.From))
}

// HoldTime is Span for the duration of a hold.
func (s *pageData) HoldTime(d time.Duration) g.Node {
	if d < time.Second {
		return nodes{text("under "), s.Span(time.Second)}
	}
	return s.Span(d)
}

// Identifier returns the token of the hold to force-release, else its ID, in two parts. The second must be typed to
// confirm.
func (s *pageData) Identifier() [2]string {
	text, end := watch.Plain(s.Hold.Identifier()), watch.Plain(s.Hold.Suffix())
	return [2]string{strings.TrimSuffix(text, end), end}
}

// NextIn returns the first waiter for the hold to force-release, or nil if that is not known. Another caller may still
// acquire the lock, as when that waiter is suspended.
func (s *pageData) NextIn() *pawl.Holder {
	if len(s.Row.Queue) == 0 || len(s.Row.Holds) > 1 {
		return nil
	}
	return &s.Row.Queue[0]
}
