package pawl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file decides whether tied locks of one call of All are one lock. Two locks are tied if they have one name, and
// their drivers differ but return the same Store string. Two pools of one database do that, and so do two databases.
//
// Exclusion depends on one rule: All acquires every tied lock, unless its client shows the ID of a hold that this call
// has on another one. Hold IDs are unique, so both clients then use one backend. Only mergeIfShown drops a lock.
//
// That a client does not show the ID proves nothing, since it may read a lagging copy or lack a privilege. So All waits
// for a tied lock only if it has seen another holder or a waiter. Otherwise the pass is undecided.
//
// Tied locks are never handed off: see findTies. The ID of a hold that the call has re-entered still counts as proof.

// maxUndecidedPasses limits the undecided passes in a row. Their backoffs add up to 0.62 s.
const maxUndecidedPasses = 6

// errMerged ends a pass whose leases do not fit the set any more.
var errMerged = errors.New("two locks are one")

// undecidedError ends a pass that cannot tell whether a tied lock is one that it holds.
type undecidedError struct{ error }

func (e *undecidedError) Unwrap() error { return e.error }

// tiedWith reports whether t and o, which are not known to be the same lock, may be.
func (t *target) tiedWith(o *target) bool {
	if t.name != o.name || t.sameLock(o) {
		return false
	}
	a, named := t.client.driver.(driver.Named)
	b, alsoNamed := o.client.driver.(driver.Named)
	return named && alsoNamed && a.Store() == b.Store()
}

// compareTied orders a lock that ctx re-enters before those that it is tied with. All could otherwise wait for the
// caller's own lease.
func compareTied(ctx context.Context, a, b *target) int {
	if !a.tiedWith(b) {
		return 0
	}
	switch reentersA, reentersB := a.outerLease(ctx) != nil, b.outerLease(ctx) != nil; {
	case reentersA && !reentersB:
		return -1
	case reentersB && !reentersA:
		return 1
	}
	return 0
}

// firstTiedWith returns the first lease before l whose lock is tied with that of l, or nil.
func (ls Leases) firstTiedWith(l *Lease) *Lease {
	for _, earlier := range ls[:slices.Index(ls, l)] {
		if l == nil || earlier == nil || earlier.hold.client.core == l.hold.client.core {
			continue
		}
		t := target{client: l.hold.client, name: l.Name()}
		if t.tiedWith(&target{client: earlier.hold.client, name: earlier.Name()}) {
			return earlier
		}
	}
	return nil
}

// withoutHandOff gives each lease a hold of its own. A Span of 1 turns hand-off off, and with it Linger. The shortest
// Slice ends the sharing of a read hold after a millisecond.
var withoutHandOff = Options{Span: 1, Slice: time.Millisecond}

// findTies records which locks are tied. Each of them gets a new hold, because the ID of an old one may also be in a copy
// of its database.
func (s *lockSet) findTies() {
	for i, t := range s.locks {
		for j := i - 1; j >= 0 && t.tiedWith(s.locks[j]); j-- { // they are adjacent in the lock order
			if s.ties == nil {
				s.ties = map[int][]int{}
			}
			s.ties[i] = append(s.ties[i], j)
			s.ties[j] = append(s.ties[j], i)
		}
	}
	for i := range s.ties {
		t := s.locks[i]
		t.client = t.client.With(withoutHandOff)
	}
}

// holdsTie reports whether got has a lease on a lock that is tied with lock i.
func (s *lockSet) holdsTie(i int, got Leases) bool {
	return slices.ContainsFunc(s.ties[i], func(j int) bool { return got[j] != nil })
}

// acquireTied puts a lease on lock i into got, or merges it with a tied lock that has one there. It reads the lock, and
// tries it without waiting. It waits only after that, and only if the holder cannot be this call.
func (s *lockSet) acquireTied(ctx context.Context, i int, got Leases, mode acquireMode) error {
	t := s.locks[i]
	before, err := t.observe(ctx, mode)
	if err != nil {
		return err
	}
	merged, err := s.mergeIfShown(i, got, before)
	if merged {
		return err
	}

	var tryErr error
	got[i], tryErr = s.sequence.tryLock(ctx, t)
	if refusal, refused := errors.AsType[*HeldError](tryErr); refused {
		merged, err = s.resolveRefusal(ctx, i, got, mode, before, refusal)
		if merged || err != nil {
			return err
		}
	}
	if mode == modeTry || !driverkit.IsAny(tryErr, ErrHeld, ErrUnavailable) {
		return tryErr
	}

	got[i], err = s.lockFurther(ctx, t)
	return err
}

// resolveRefusal finds out who holds lock i, which was refused after the observation before.
//
//	its client shows                               the result is
//	a hold of this call                            that of mergeIfShown
//	another holder or a waiter, now or before      false and nil: the lock is busy
//	nobody or a holder without an ID, both times   an *undecidedError
func (s *lockSet) resolveRefusal(ctx context.Context, i int, got Leases, mode acquireMode, before observation,
	refusal *HeldError) (merged bool, err error) {
	t := s.locks[i]
	after, err := t.observeRefusal(ctx, mode, refusal)
	if err != nil {
		return false, err
	}
	merged, err = s.mergeIfShown(i, got, after)
	switch {
	case merged:
		return true, err
	case before.inUse, after.inUse:
		return false, nil
	}
	return false, t.noProofError(after.obstacle)
}

// mergeIfShown merges lock i with the tied lock whose hold its client has shown, if there is one. The earlier of the two
// remains. The error is errMerged if the pass lacks the lease that the merged lock needs.
func (s *lockSet) mergeIfShown(i int, got Leases, shown observation) (merged bool, err error) {
	for _, j := range s.ties[i] {
		if got[j] == nil || !slices.Contains(shown.holdIDs, got[j].ID()) {
			continue
		}
		kept, dropped := min(i, j), max(i, j)
		both := *s.locks[kept] // a copy, since the events of a lease refer to its target
		if err := both.merge(s.locks[dropped]); err != nil {
			return true, err
		}
		s.drop(dropped, kept)
		if got[kept] == nil || !both.equivalent(s.locks[kept]) {
			s.locks[kept] = &both
			return true, errMerged
		}
		return true, nil
	}
	return false, nil
}

// drop removes a lock from the set. Its arguments of All get the lease of the lock kept.
func (s *lockSet) drop(dropped, kept int) {
	s.locks[dropped] = nil
	for argument, i := range s.index {
		if i == dropped {
			s.index[argument] = kept
		}
	}
}

// observation is what a client shows of a lock.
type observation struct {
	holdIDs  []string
	inUse    bool  // it has holders or waiters, and no holder is anonymous
	obstacle error // why the client can never read the lock, or nil
}

// observe reads the lock of t. A read that may succeed later returns an *undecidedError.
func (t *target) observe(ctx context.Context, mode acquireMode) (observation, error) {
	inspector, ok := t.client.driver.(driver.Inspector)
	if !ok {
		return observation{obstacle: errors.New("this backend cannot be inspected")}, nil
	}

	timeout := retry.TryTimeout
	if mode == modeWait {
		timeout = max(timeout, t.client.opts.requestTimeout())
	}
	read, cancel := context.WithTimeout(lockerr.WithoutCause(ctx), timeout)
	defer cancel()

	o := t.client.begin(ctx, "lock", t.name)
	record, err := inspector.Inspect(read, t.name)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return observation{}, &lockerr.Interrupted{Err: o.Wrap(err)}
	case driverkit.Permanent(err):
		return observation{obstacle: err}, nil
	default:
		return observation{}, &undecidedError{o.Wrap(err)}
	}

	var ids []string
	for _, h := range record.Holds {
		ids = append(ids, h.ID)
	}
	inUse := len(ids) > 0 || record.Waiters > 0
	return observation{holdIDs: ids, inUse: inUse && !slices.Contains(ids, "")}, nil
}

// observeRefusal returns the holder that a refusal of t names. If it names nobody, observeRefusal reads the lock.
func (t *target) observeRefusal(ctx context.Context, mode acquireMode, refusal *HeldError) (observation, error) {
	switch {
	case refusal.Here:
		return observation{inUse: true}, nil
	case refusal.Holder.ID != "":
		return observation{holdIDs: []string{refusal.Holder.ID}, inUse: true}, nil
	}
	return t.observe(ctx, mode)
}

// noProofError is the error of a tied lock whose holder may be this call. obstacle may be nil.
func (t *target) noProofError(obstacle error) error {
	err := fmt.Errorf("pawl: All: %q is given through two clients that may use one backend, which does not show who "+
		"holds it: use one client for each backend, or let both clients inspect the lock (%w)", t.name,
		errors.ErrUnsupported)
	return &undecidedError{lockerr.Join(err, obstacle)}
}

// retryUndecided counts the undecided passes in a row, given the error of the last pass. It reports whether that was
// undecided and another pass may follow, and then it has slept for a backoff.
func (s *lockSet) retryUndecided(ctx context.Context, err error) bool {
	if _, undecided := errors.AsType[*undecidedError](err); !undecided {
		s.undecided = 0
		return false
	}
	s.undecided++
	if s.undecided == maxUndecidedPasses {
		return false
	}
	task.Sleep(ctx, task.Jitter(task.Backoff(retry.MinBackoff, retry.MaxBackoff, s.undecided-1)))
	return true
}

// firstAfterUndecided returns the lock to begin with after a pass that was undecided at lock i. That is i, since All
// cannot block itself while it holds nothing, and the other client may show more. But a lease that ctx carries stays
// held, and must be re-entered first.
func (s *lockSet) firstAfterUndecided(ctx context.Context, i int) int {
	for _, j := range s.ties[i] {
		if t := s.locks[j]; t != nil && t.outerLease(ctx) != nil {
			return j
		}
	}
	return i
}
