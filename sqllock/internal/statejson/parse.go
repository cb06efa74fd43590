package statejson

import (
	"strconv"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// This file parses the usual form of the column state without reflection. With encoding/json that took a third of the
// processor time of a client that waits in a long queue.

// parseUsual parses a text as [Encode] writes it, if it has no value and no escaped character. For any other text it
// returns false, and encoding/json must parse it.
func parseUsual(text string) (c state.Contents, ok bool) {
	p := parser{rest: text}
	p.object(func() {
		parseNumber(&p, "reservation", new(int64)) // See [ReservationIn].
		p.list("holds", func() { c.Holds = append(c.Holds, p.hold()) })
		p.list("line", func() {
			if c.Queue == nil {
				c.Queue = make([]state.Waiter, 0, strings.Count(p.rest, "{")+1)
			}
			c.Queue = append(c.Queue, p.waiter())
		})
	})
	return c, !p.failed && p.rest == ""
}

func (p *parser) hold() (h state.Hold) {
	p.object(func() {
		parseNumber(p, "kind", &h.Kind)
		p.text("id", &h.ID)
		parseNumber(p, "token", &h.Token)
		parseNumber(p, "top", &h.Top)
		parseNumber(p, "permits", &h.Permits)
		parseNumber(p, "until", &h.Until)
		parseNumber(p, "since", &h.Since)
		parseNumber(p, "kept", &h.Kept)
		p.text("process", &h.Process)
		p.text("label", &h.Label)
		p.text("host", &h.Host)
		p.text("note", &h.Note)
		parseNumber(p, "pid", &h.PID)
	})
	return h
}

func (p *parser) waiter() (w state.Waiter) {
	p.object(func() {
		p.text("id", &w.ID)
		p.text("process", &w.Process)
		parseNumber(p, "kind", &w.Kind)
		parseNumber(p, "permits", &w.Permits)
		parseNumber(p, "turn", &w.Grace)
		parseNumber(p, "at", &w.At)
	})
	return w
}

// parser reads fields in a fixed order. Each may be missing. Any other field fails the object that has it.
type parser struct {
	rest   string
	comma  bool // the next field follows another
	failed bool
}

// skip reports whether the text continues with prefix, and consumes that.
func (p *parser) skip(prefix string) (found bool) {
	p.rest, found = strings.CutPrefix(p.rest, prefix)
	return found
}

func (p *parser) require(ok bool) { p.failed = p.failed || !ok }

func (p *parser) object(fields func()) {
	p.require(p.skip("{"))
	p.comma = false
	fields()
	p.require(p.skip("}"))
	p.comma = true
}

// key reports whether the next field has a name, and consumes it up to its value.
func (p *parser) key(name string) bool {
	next := *p
	found := (!p.comma || next.skip(",")) && next.skip(`"`) && next.skip(name) && next.skip(`":`)
	if found {
		p.rest = next.rest
		p.comma = true
	}
	return found
}

// list reads a list that is not empty.
func (p *parser) list(name string, element func()) {
	if !p.key(name) {
		return
	}
	p.require(p.skip("["))
	for more := true; more && !p.failed; more = p.skip(",") {
		element()
	}
	p.require(p.skip("]"))
}

func (p *parser) text(name string, value *string) {
	if !p.key(name) {
		return
	}
	p.require(p.skip(`"`))
	*value = p.run(func(b byte) bool { return b >= ' ' && b <= '~' && b != '"' && b != '\\' })
	p.require(p.skip(`"`))
}

// parseNumber reads a number without a sign.
func parseNumber[T ~uint8 | ~int | ~int64](p *parser, name string, value *T) {
	if !p.key(name) {
		return
	}
	digits := p.run(func(b byte) bool { return b >= '0' && b <= '9' })
	n, err := strconv.ParseInt(digits, 10, 64)
	*value = T(n)
	hasLeadingZero := len(digits) > 1 && digits[0] == '0'
	p.require(err == nil && int64(*value) == n && !hasLeadingZero)
}

// run consumes the bytes up to the first that does not match.
func (p *parser) run(matches func(byte) bool) (consumed string) {
	n := 0
	for n < len(p.rest) && matches(p.rest[n]) {
		n++
	}
	consumed, p.rest = p.rest[:n], p.rest[n:]
	return consumed
}
