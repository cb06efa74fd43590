package watch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pawl-lock/pawl"
)

// Split returns d as a whole number and a suitable unit. Above seconds, it rounds to the nearest. page.js does the same.
func Split(d time.Duration) (int, string) {
	switch s := int(max(d, 0) / time.Second); {
	case s < 120:
		return s, "s"
	case s < 7200:
		return (s + 30) / 60, "min"
	case s < 172800:
		return (s + 1800) / 3600, "h"
	default:
		return (s + 43200) / 86400, "d"
	}
}

// Short formats d, such as "47 min".
func Short(d time.Duration) string {
	n, unit := Split(d)
	return fmt.Sprint(n, " ", unit)
}

// Clock returns the time of day of t in the zone of now, with the day and the year if those are not the ones of now.
func Clock(t, now time.Time) string {
	t = t.In(now.Location())
	switch {
	case t.Year() != now.Year():
		return t.Format("2 Jan 2006 15:04:05")
	case t.YearDay() != now.YearDay():
		return t.Format("2 Jan 15:04:05")
	}
	return t.Format("15:04:05")
}

// Abbreviate escapes a name, and drops its middle if it is very long.
func Abbreviate(name string) string {
	name = Plain(name)
	if r := []rune(name); len(r) > 160 {
		return string(r[:100]) + "…" + string(r[len(r)-40:])
	}
	return name
}

// HoldTime formats the duration of a hold, which polls measure only to a second.
func HoldTime(d time.Duration) string {
	if d < time.Second {
		return "under 1 s"
	}
	return Short(d)
}

// Plain escapes every unprintable character of an untrusted text, so that it cannot reorder a line, hide itself or
// control a terminal. It keeps the ideographic space, which is ordinary in Chinese and Japanese, and is visibly wider.
func Plain(s string) string {
	if strings.IndexFunc(s, unprintable) < 0 {
		return s
	}
	var b strings.Builder
	for i, r := range s {
		switch {
		case r == unicode.ReplacementChar && s[i] != "\uFFFD"[0]:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case !unprintable(r), r == '\u3000':
			b.WriteRune(r)
		case r < 0x80:
			fmt.Fprintf(&b, `\x%02x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}

func unprintable(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }

// Who names a holder or waiter by its label, else by its ID.
func Who(h pawl.Holder) string {
	if Kept(h) {
		return "minimum hold"
	}
	if h.Label != "" {
		return Plain(h.Label)
	}
	id := []rune(Plain(h.ID))
	switch {
	case len(id) == 0:
		return "unknown client"
	case len(id) > 16:
		return "client " + string(id[:8]) + "…" + string(id[len(id)-4:])
	}
	return "client " + string(id)
}

// Host returns the host of a holder, or "" if its label names that already, as the default program@host does.
func Host(h pawl.Holder) string {
	if !Kept(h) && strings.HasSuffix(h.Label, "@"+h.Host) {
		return ""
	}
	return Plain(h.Host)
}

// Where returns the host and the process of a holder, to follow Who.
func Where(h pawl.Holder) string {
	s := Host(h)
	if h.PID != 0 {
		s = strings.TrimSpace(fmt.Sprint(s, " pid ", h.PID))
	}
	return s
}

// WaiterCount counts the waiters of a lock that has some, such as "2 waiting".
func (r *Row) WaiterCount() string {
	if r.Standby {
		return fmt.Sprint(r.Waiters, " on standby")
	}
	return fmt.Sprint(r.Waiters, " waiting")
}

// Quote returns a printable word that a POSIX shell expands to s.
func Quote(s string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%+=,"
	switch {
	case s != "" && s[0] != '-' && strings.Trim(s, safe) == "":
		return s
	case strings.IndexFunc(s, unprintable) < 0:
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}

	// Debian's sh has no $'…'. A command substitution drops final newlines, so those are taken from the end of IFS.
	head := strings.TrimRight(s, "\n")
	var format strings.Builder
	for i, c := range []byte(head) {
		if c < ' ' || c > '~' || strings.IndexByte(`'\%!`, c) >= 0 || i == 0 && c == '-' {
			fmt.Fprintf(&format, `\%03o`, c)
		} else {
			format.WriteByte(c)
		}
	}
	return `"$(printf '` + format.String() + `')` + strings.Repeat("${IFS#??}", len(s)-len(head)) + `"`
}

// At returns the text of the remark at a given time.
func (r Remark) At(now time.Time) string {
	switch {
	case !r.Since.IsZero():
		return r.Text + " " + Short(now.Sub(r.Since))
	case !r.Until.IsZero():
		return r.Text + " " + Short(r.Until.Sub(now))
	}
	return r.Text
}

// Group is the number of holders or waiters with one label.
type Group struct {
	Who pawl.Holder // one of them
	N   int
}

// Groups groups holders or waiters by label, the largest group first.
func Groups(all []pawl.Holder) []Group {
	var out []Group
	for _, h := range all {
		at := slices.IndexFunc(out, func(c Group) bool { return Who(c.Who) == Who(h) })
		if at < 0 {
			at = len(out)
			out = append(out, Group{Who: h})
		}
		out[at].N++
	}
	slices.SortStableFunc(out, func(a, b Group) int { return -cmp.Compare(a.N, b.N) })
	return out
}

// SharedBy names the oldest holder with the number of its holds, and counts the other holds. The lock must be held.
func (l *Lock) SharedBy() string {
	oldest := Who(l.Oldest().Holder)
	others := 0
	for _, h := range l.Holds {
		if Who(h.Holder) != oldest {
			others++
		}
	}
	s := fmt.Sprintf("%s ×%d", oldest, len(l.Holds)-others)
	if others > 0 {
		s += fmt.Sprintf(" and %d more", others)
	}
	return s
}

// Identifier returns what identifies a hold to an operator: its token, else its ID.
func (h *Hold) Identifier() string {
	if h.Token != 0 {
		return fmt.Sprint(h.Token)
	}
	return h.ID
}

// IdentifierName says what Identifier returns.
func (h *Hold) IdentifierName() string {
	if h.Token != 0 {
		return "token"
	}
	return "ID"
}

// Suffix returns the last characters of Identifier, which an operator types to confirm a force-release.
func (h *Hold) Suffix() string {
	s := h.Identifier()
	return s[max(0, len(s)-4):]
}

// Advice says whether to force-release the hold h of r.
func (r *Row) Advice(h *Hold, now time.Time) string {
	if h.Refusal != nil {
		return "Not possible: " + h.Refusal.Error()
	}
	alive := "it is alive, renewed " + Short(now.Sub(h.Renewed)) + " ago"
	switch h.Liveness() {
	case Minimum:
		return "No need: its holder has finished, and the minimum hold ends by itself"
	case Overdue:
		return "No need: it is no longer renewed, and expires in " + Short(h.Until.Sub(now))
	case Detached:
		return "Only if its pipeline has ended: it is from pawl acquire, and expires in " + Short(h.Until.Sub(now))
	case Never:
		return "Only if its process is gone: it never expires"
	case Unknown:
		return "Not yet: its next renewal is due within " + Short(h.RenewalDue().Sub(now))
	case Session:
		alive = "its session is alive"
	}
	if r.Severity != Stuck {
		return "No: " + alive
	}
	return "Not yet: " + alive + ". " + h.StuckAdvice()
}

// StuckAdvice says what to do about a holder that is alive while its lock is stuck. If the holder is itself blocked,
// stopping it does not help, since the next one would wait for the same thing.
func (h *Hold) StuckAdvice() string {
	process := "its process"
	if h.PID != 0 {
		process = fmt.Sprint("pid ", h.PID)
	}
	return "Check whether it waits for something else, such as a database row. If not, stop " + process + " first"
}

// RenewalDue returns when it will be known whether the holder renews.
func (h *Hold) RenewalDue() time.Time { return h.Until.Add(-h.overdueBelow()) }
