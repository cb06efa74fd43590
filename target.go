package pawl

import (
	"cmp"
	"fmt"
	"math"

	"github.com/pawl-lock/pawl/driver"
)

// target is what a caller wants to acquire: a name, used as one kind of lock, through a client. Every lock type embeds
// it.
type target struct {
	c              *Client
	kind           driver.Kind
	name           string
	permits, limit int
	value          []byte // what a leader publishes

	awaitsLateRelease bool // a call releases a lease that came too late before it returns, and not in the background
}

func (t *target) self() *target { return t }

func (t *target) String() string { return fmt.Sprintf("%s %q", t.kind, t.name) }

// check returns ErrInvalid if t can never be acquired.
func (t *target) check() error {
	switch {
	case t == nil || t.c == nil:
		return invalid("a lock is made by a Client")
	case t.name == "":
		return invalid("empty lock name")
	case len(t.name) > driver.MaxName:
		return invalid("lock name of %d bytes: at most %d", len(t.name), driver.MaxName)
	case t.kind == driver.Permits && t.limit < 1:
		return invalid("semaphore %q: limit %d: at least 1", t.name, t.limit)
	case t.kind == driver.Permits && t.limit > math.MaxInt32:
		return invalid("semaphore %q: limit %d: at most %d", t.name, t.limit, math.MaxInt32)
	case t.kind == driver.Permits && t.permits < 1:
		return invalid("semaphore %q: weight %d: at least 1", t.name, t.permits)
	case t.kind == driver.Permits && t.permits > t.limit:
		return invalid("semaphore %q: weight %d exceeds the limit of %d: it could never be acquired", t.name,
			t.permits, t.limit)
	case t.c.optsErr != nil:
		return t.c.optsErr
	}
	limits := t.c.limits()
	if n := len(t.c.opts.Holder) + len(t.c.opts.Note); exceeds(n, limits.Holder) {
		return invalid("Options.Holder and Options.Note have %d bytes: this backend stores at most %d", n, limits.Holder)
	}
	if n := len(t.value); exceeds(n, limits.Value) {
		return invalid("election %q: a value of %d bytes: this backend stores at most %d", t.name, n, limits.Value)
	}
	return nil
}

// exceeds reports whether size is above limit, where 0 means no limit.
func exceeds(size, limit int) bool { return limit > 0 && size > limit }

// equivalent reports whether t and o, which have the same name, would request the same hold.
func (t *target) equivalent(o *target) bool {
	return t.kind == o.kind && t.permits == o.permits && (t.c == o.c || t.c.opts.sameHold(&o.c.opts))
}

// names reports whether l is a lease of the same client and name as t.
func (t *target) names(l *Lease) bool { return l.h.client.core == t.c.core && l.h.Name == t.name }

// compare orders targets by backend and then by name. This lock order is the same in every process.
func (t *target) compare(o *target) int {
	if t.c.core != o.c.core {
		if n := cmp.Compare(t.c.backendName(), o.c.backendName()); n != 0 {
			return n
		}
	}
	return cmp.Compare(t.name, o.name)
}

// sameLock reports whether t and o are one name in one backend.
func (t *target) sameLock(o *target) bool {
	_, named := t.c.d.(driver.Named)
	return t.name == o.name && (t.c.core == o.c.core || named && t.c.backendName() == o.c.backendName())
}

// backendName identifies the backend across processes, as far as the driver can.
func (c *core) backendName() string {
	if s, ok := c.d.(driver.Named); ok {
		return s.Store()
	}
	return fmt.Sprintf("%T", c.d)
}
