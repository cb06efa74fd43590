package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// describeHolder says who h is.
func describeHolder(h pawl.Holder) string {
	if watch.Kept(h) {
		return "a minimum hold (its command has ended)"
	}
	return h.String()
}

// heldBy describes the first of some holders, and counts the others.
func heldBy(holders []pawl.Holder) string {
	h := holders[0]
	s := "held by " + describeHolder(h)
	if !h.Since.IsZero() && !watch.Kept(h) {
		s += " for " + age(h)
	}
	switch {
	case h.Remaining > 0 && watch.Kept(h):
		s += ", free in " + console.Short(h.Remaining)
	case h.Remaining > 0:
		s += ", ttl " + console.Short(h.Remaining)
	case h.Remaining < 0:
		s += ", without a ttl"
	}
	switch n := len(holders) - 1; {
	case n == 1:
		s += ", and by 1 other"
	case n > 1:
		s += fmt.Sprintf(", and by %d others", n)
	}
	return s
}

func age(h pawl.Holder) string { return console.Short(max(0, time.Since(h.Since)).Round(time.Second)) }

// tokenOrID returns what identifies a hold among those of its lock.
func tokenOrID(h pawl.Holder) string {
	if h.Token == 0 {
		return h.ID
	}
	return strconv.FormatInt(h.Token, 10)
}

// field quotes s if it would not be one field of a table.
func field(s string) string {
	if q := strconv.Quote(s); q != `"`+s+`"` || strings.ContainsRune(s, ' ') {
		return q
	}
	return s
}
