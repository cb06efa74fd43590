package driver

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// The limits of every backend: the length of a name in bytes, and the TTL.
const (
	MaxName = 4096
	MaxTTL  = 10 * 365 * 24 * time.Hour
)

// Check returns [ErrInvalid] or [errors.ErrUnsupported] if no backend could serve r. A driver calls it in Enter and
// Attach, and adds only the limits of its own backend.
func (r *Request) Check() error {
	odd := func(c rune) bool { return c <= ' ' || c >= '~' || c == '/' || c == '*' }
	switch {
	case r.Kind < Exclusive || r.Kind > Once:
		return fmt.Errorf("kind %d: %w", r.Kind, errors.ErrUnsupported)
	case r.ID == "" || len(r.ID) > 256 || strings.ContainsFunc(r.ID, odd):
		return fmt.Errorf(`%w: a hold's ID is "<uuid>:<number>", not %q`, ErrInvalid, r.ID)
	case r.TTL < time.Millisecond || r.TTL > MaxTTL:
		return fmt.Errorf("%w: a TTL is at least a millisecond and at most ten years, not %v", ErrInvalid, r.TTL)
	case r.Notify == nil:
		return fmt.Errorf("%w: a request needs a Notify", ErrInvalid)
	case r.Kind == Permits && (r.Permits < 1 || r.Permits > r.Limit):
		return fmt.Errorf("%w: a request for %d of %d permits can never be granted", ErrInvalid, r.Permits, r.Limit)
	case r.Kind == Permits:
		return cmp.Or(CheckName(r.Name), CheckLimit(r.Limit))
	case r.Permits != 1:
		return fmt.Errorf("%w: a hold of kind %s has 1 permit, not %d", ErrInvalid, r.Kind, r.Permits)
	}
	return CheckName(r.Name)
}

// CheckName returns [ErrInvalid] if name cannot be the name of a lock.
func CheckName(name string) error {
	if name == "" || len(name) > MaxName {
		return fmt.Errorf("%w: a name has 1 to %d bytes, not %d", ErrInvalid, MaxName, len(name))
	}
	return nil
}

// CheckLimit returns [ErrInvalid] if limit cannot be the limit of a semaphore.
func CheckLimit(limit int) error {
	if limit < 1 || limit > math.MaxInt32 {
		return fmt.Errorf("%w: a semaphore has 1 to %d permits, not %d", ErrInvalid, math.MaxInt32, limit)
	}
	return nil
}
