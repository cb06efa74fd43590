package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// QuorumError says that too few members did what they were asked to. It matches driver.ErrNotDone only if surely
// nothing of the request is at any member, and driver.ErrDenied if too few members are left that let us in.
type QuorumError struct {
	Op      string
	OK      int     // members that did it
	Need    int     // that would have been enough
	Members []error // by member, in the order of New: why it did not; nil: it did, or it was not waited for

	gone int // members that do not have the hold
	sure bool
}

// poll counts what members say to one question.
func (d *Driver) poll(op string, need int) *QuorumError {
	return &QuorumError{Op: op, Need: need, Members: make([]error, len(d.members))}
}

// note counts a member's answer, and reports whether it is known what they say together.
func (e *QuorumError) note(m *member, err error) (known bool) {
	e.Members[m.no] = err
	switch {
	case err == nil:
		e.OK++
	case errors.Is(err, driver.ErrNotHeld):
		e.gone++
	}
	return e.OK >= e.Need || e.isGone()
}

// isGone reports whether a majority does not have the hold.
func (e *QuorumError) isGone() bool { return e.gone > len(e.Members)/2 }

// result is what the members say together. why, if not nil, ended the wait for them.
func (e *QuorumError) result(why error) error {
	switch {
	case e.OK >= e.Need:
		return nil
	case e.isGone():
		return driver.ErrNotHeld
	case why != nil:
		return fmt.Errorf("%w (%s)", why, e)
	}
	return e
}

func (e *QuorumError) Error() string {
	var s strings.Builder
	fmt.Fprintf(&s, "redlock: %s: %d of %d members did it, %d are needed", e.Op, e.OK, len(e.Members), e.Need)
	for i, err := range e.Members {
		if err != nil {
			// One line: joined errors print one each.
			fmt.Fprintf(&s, "; member %d: %s", i+1, strings.ReplaceAll(plain(err).Error(), "\n", ": "))
		}
	}
	return s.String()
}

func (e *QuorumError) Is(target error) bool {
	left := slices.DeleteFunc(slices.Clone(e.Members), func(err error) bool { return errors.Is(err, driver.ErrDenied) })
	return target == driver.ErrNotDone && e.sure || target == driver.ErrDenied && len(left) < e.Need
}

// plain turns a request that ran into its own limit into words.
func plain(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("no answer in time")
	}
	return err
}

// verdict says why a ballot was lost. why, if not nil, ended it early.
func (b *ballot) verdict(why error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.c.d.poll("lock", b.c.need)
	e.sure = true
	var refused []*driver.HeldError
	var mismatch, done error
	mismatches, could := 0, 0 // could: members that would vote if the name were free
	for i, v := range b.votes {
		e.Members[i] = v.err
		switch {
		case v.state == cast, v.state == counted:
			e.OK++
			could++
			e.sure = false
		case v.state == unasked:
			e.Members[i] = errors.New("it was not asked")
			could++
		case v.state == open:
			e.Members[i] = errors.New("no answer yet")
			could++
			e.sure = false
		case errors.Is(v.err, driver.ErrInvalid), errors.Is(v.err, errors.ErrUnsupported):
			return b.c.d.members[i].wrap(v.err)
		case errors.Is(v.err, errUnknown):
			e.sure = false
		case errors.Is(v.err, driver.ErrHeld):
			held := &driver.HeldError{}
			errors.As(v.err, &held)
			refused = append(refused, held)
			could++
		case errors.Is(v.err, driver.ErrMismatch):
			mismatch = v.err
			mismatches++
			could++
		case errors.Is(v.err, driver.ErrDone):
			done = v.err
		}
	}
	switch {
	case done != nil:
		// Only a holder that has finished leaves a result, and even one member's memory of it is true.
		return done
	case why != nil:
		return fmt.Errorf("redlock: %w (%s)", why, e)
	case mismatches > len(b.votes)-b.c.need:
		return mismatch
	case len(refused)+mismatches > 0 && could >= b.c.need:
		return b.refusal(refused, e.OK)
	}
	return e
}

// refusal puts together what the members said of who is in the way.
func (b *ballot) refusal(refused []*driver.HeldError, granted int) *driver.HeldError {
	e := &driver.HeldError{Ahead: -1}
	count := map[string]int{}
	for _, r := range refused {
		if id := r.By.ID; id != "" {
			count[id]++
			if count[id] >= b.c.d.majority && e.By.ID == "" {
				e.By = r.By
				e.By.Token = b.c.d.token(id, 0) // and not one member's own
			}
		}
	}
	// The name may get free when as many members as are missing do.
	if k := b.c.need - granted - 1; k >= 0 && k < len(refused) {
		slices.SortFunc(refused, func(x, y *driver.HeldError) int {
			return cmp.Compare(forever(x.Remaining), forever(y.Remaining))
		})
		e.Remaining = refused[k].Remaining
		if refused[0].Remaining == 0 {
			e.Remaining = 0
		}
	}
	return e
}

// divided reports whether contenders were in one another's way rather than a holder.
func (b *ballot) divided(held *driver.HeldError) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, v := range b.votes {
		if v.state == cast || v.state == counted || errors.Is(v.err, errVoid) {
			return true
		}
	}
	return held.By.ID == "" && !b.c.r.Kind.Shared()
}

// forever sorts a time that never ends last.
func forever(t time.Duration) time.Duration {
	if t < 0 {
		return 1<<63 - 1
	}
	return t
}
