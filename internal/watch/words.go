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

// Split is d as people say it: a number and its unit.
func Split(d time.Duration) (int, string) {
	switch s := int(max(d, 0) / time.Second); {
	case s < 120:
		return s, "s"
	case s < 7200:
		return s / 60, "min"
	case s < 172800:
		return s / 3600, "h"
	default:
		return s / 86400, "d"
	}
}

// Short is d in words, such as "47 min".
func Short(d time.Duration) string {
	n, unit := Split(d)
	return fmt.Sprint(n, " ", unit)
}

// Plain shows a text that others wrote, with everything that is no visible sign as an escape: so a name cannot reorder
// a line, hide, or speak to a terminal.
func Plain(s string) string {
	if strings.IndexFunc(s, odd) < 0 {
		return s
	}
	var b strings.Builder
	for i, r := range s {
		switch {
		case r == unicode.ReplacementChar && s[i] != "\uFFFD"[0]:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case !odd(r):
			b.WriteRune(r)
		case r < 0x80:
			fmt.Fprintf(&b, `\x%02x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}

func odd(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }

// Who names a holder or a waiter by its program, else by its ID.
func Who(h pawl.Holder) string {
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

// Where returns the host and the process of a holder.
func Where(h pawl.Holder) string {
	s := Plain(h.Host)
	if h.PID != 0 {
		s = strings.TrimSpace(fmt.Sprint(s, " ", h.PID))
	}
	return s
}

// Quote is s as a word for a shell that does just what it says, whatever is in s.
func Quote(s string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%+=,"
	switch {
	case s != "" && s[0] != '-' && strings.Trim(s, safe) == "":
		return s
	case strings.IndexFunc(s, odd) < 0:
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, `\x%02x`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}

// At returns the remark in words, as they are now.
func (r Remark) At(now time.Time) string {
	switch {
	case !r.Since.IsZero():
		return r.Text + " " + Short(now.Sub(r.Since))
	case !r.Until.IsZero():
		return r.Text + " " + Short(r.Until.Sub(now))
	}
	return r.Text
}

// Crowd is how many there are of one program.
type Crowd struct {
	Who pawl.Holder // one of them
	N   int
}

// Crowds counts holders or waiters by program, the most first.
func Crowds(all []pawl.Holder) []Crowd {
	var out []Crowd
	for _, h := range all {
		at := slices.IndexFunc(out, func(c Crowd) bool { return Who(c.Who) == Who(h) })
		if at < 0 {
			at = len(out)
			out = append(out, Crowd{Who: h})
		}
		out[at].N++
	}
	slices.SortStableFunc(out, func(a, b Crowd) int { return -cmp.Compare(a.N, b.N) })
	return out
}

// Sign returns what tells a hold from others for people: its token, else its ID.
func (h *Hold) Sign() string {
	if h.Token != 0 {
		return fmt.Sprint(h.Token)
	}
	return h.ID
}

// Last returns the end of the Sign, by which somebody confirms that they mean this hold.
func (h *Hold) Last() string {
	s := h.Sign()
	return s[max(0, len(s)-4):]
}

// Advice says whether to break a hold.
func (h *Hold) Advice(now time.Time) string {
	pid := "its program"
	if h.PID != 0 {
		pid = fmt.Sprint("pid ", h.PID)
	}
	switch h.Life(now) {
	case Fading:
		return "No need: it is not renewed any more, and free in " + Short(h.Until.Sub(now))
	case Never:
		return "Only if its program is gone: it never expires"
	case Unknown:
		return "Not yet: whether its holder is alive shows in " + Short(h.Sure().Sub(now)) + " at most"
	case Session:
		return "Not yet: its session with the store is alive. Stop " + pid + " first"
	}
	return "Not yet: it is alive, renewed " + Short(now.Sub(h.Renewed)) + " ago. Stop " + pid + " first"
}

// Sure returns when it will be known whether a holder renews.
func (h *Hold) Sure() time.Time { return h.Until.Add(-h.Lease * 6 / 10) }
