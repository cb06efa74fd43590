package cmdkit

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// DescribeHolder says who h is.
func DescribeHolder(h pawl.Holder) string {
	if watch.Kept(h) {
		return "a minimum hold (its command has ended)"
	}
	return h.String()
}

// HeldBy describes the first of some holders, and counts the others.
func HeldBy(holders []pawl.Holder) string {
	h := holders[0]
	s := "held by " + DescribeHolder(h)
	if !h.Since.IsZero() && !watch.Kept(h) {
		s += " for " + Age(h)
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

// Age returns for how long h has held its lock, in whole seconds.
func Age(h pawl.Holder) string { return console.Short(max(0, time.Since(h.Since)).Round(time.Second)) }

// TokenOrID returns what identifies a hold among those of its lock.
func TokenOrID(h pawl.Holder) string {
	if h.Token == 0 {
		return h.ID
	}
	return strconv.FormatInt(h.Token, 10)
}

// Login returns the name of the current user.
func Login() string {
	if u, err := user.Current(); err == nil && u.Username != "" {
		return u.Username
	}
	return "uid " + strconv.Itoa(os.Getuid())
}
