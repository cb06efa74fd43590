package watch

// This file decides what is current. The pages, pawl top, the JSON and the metrics all follow it.
//
// One rule applies to a lock, to a job, and to a listing, without which nothing can be said about all of them: see
// State.Current. So after a failure, each is unknown until it is read again: a server can restart empty within a second.

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// Reading says how recent the knowledge of a lock, a job or a listing is.
type Reading struct {
	At  time.Time // when it was last read; zero: not yet
	Err error     // why the latest attempt has not read it, or not all of it
}

// State is the health of a backend.
type State struct {
	LastSuccess time.Time // its latest successful poll; zero: none yet
	Err         error     // the latest error since then
	Locks, Jobs Reading   // the latest listings. At is when one began, and zero if it has ended early

	failed time.Time // when a poll last failed
	outage time.Time // the same, but only once the polls have not succeeded for pollTimeout
}

// Available reports whether the backend responds.
func (st State) Available() bool { return st.Err == nil && !st.LastSuccess.IsZero() }

// Current reports whether r may be shown as the present state: the backend responds, the latest attempt to read has
// succeeded, and no poll has failed since.
func (st State) Current(r Reading) bool {
	return st.Err == nil && r.Err == nil && r.At.After(st.failed)
}

// forAlerts returns st without the failures that were shorter than an outage. Listings may be minutes apart, so one
// failed poll a minute would otherwise keep the alerts from firing.
func (st State) forAlerts() State {
	st.failed = st.outage
	return st
}

// Reading returns how recent l is. A failure to read a known lock is one of its backend.
func (l *Lock) Reading() Reading { return Reading{At: l.Seen} }

// Reading returns how recent j is.
func (j *Job) Reading() Reading { return Reading{At: j.read, Err: j.unread} }

// IsStale reports whether j is only the last known state of a job.
func (v *View) IsStale(j *Job) bool { return !v.States[j.Backend].Current(j.Reading()) }

var errListing = errors.New("the listing is not finished")

// missing returns why the entries of a listing may not be all that the backend has, or nil if they are.
func (st State) missing(listing Reading) error {
	if st.Current(listing) {
		return nil
	}
	return cmp.Or(st.Err, listing.Err, errListing)
}

// LocksMissing returns why the current rows may not be all locks of the backend, or nil if they are.
func (st State) LocksMissing() error { return st.missing(st.Locks) }

// JobsMissing is LocksMissing for the jobs.
func (st State) JobsMissing() error { return st.missing(st.Jobs) }

// Listed reports whether the listing of locks is current, apart from any entries that cannot be read.
func (st State) Listed() bool { return st.Current(Reading{At: st.Locks.At}) }

// ListsJobs reports whether the jobs are missing only because their listing is not finished.
func (st State) ListsJobs() bool { return st.JobsMissing() == errListing }

// Shows reports whether a count over the current rows may be shown. While locks are missing it is a lower bound, and a
// zero would claim that there are none.
func (st State) Shows(count float64) bool { return count > 0 || st.LocksMissing() == nil }

// Summary says in a few words what is wrong with the backend; "" if nothing is.
func (st State) Summary() string {
	switch {
	case st.Err == nil:
		return ""
	case errors.Is(st.Err, pawl.ErrDenied):
		return "access denied"
	}
	return "unavailable"
}

// Held says in a few words how many locks a backend has, or why that is not known.
func (v *View) Held(s *Backend) string {
	switch st, n := v.States[s], v.Counts[s]; {
	case st.Err != nil:
		return st.Summary()
	case st.LocksMissing() == nil:
		return fmt.Sprint(n, " held")
	case n > 0:
		return fmt.Sprint("at least ", n, " held")
	case st.Locks.Err != nil:
		return "not fully read"
	}
	return "listing"
}

// Doubt returns a headline that says why it is too early to say that nothing is stuck in the backends that have not
// failed. It returns "" if that may be said.
func (v *View) Doubt() string {
	for _, r := range v.Rows {
		if r.suspect {
			return fmt.Sprintf("%s may be stuck in %s", Abbreviate(r.Name), r.Backend.Name)
		}
	}
	for _, s := range v.Backends {
		switch st, holdBack := v.States[s], s.HoldBack(""); {
		case st.Err != nil:
		case holdBack != nil:
			return s.Name + " grants no locks for another " + Short(holdBack.Until.Until())
		case st.Locks.Err != nil:
			return "Not all locks in " + s.Name + " can be read"
		case !st.Listed():
			return "Listing the locks in " + s.Name
		}
	}
	return ""
}

// State returns the current health of the backend.
func (s *Backend) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stateAt(time.Now())
}

// stateAt also notices a poll that outlasts its timeout, as on a file system that hangs. The caller holds s.mu.
func (s *Backend) stateAt(now time.Time) State {
	st := s.state
	if st.Available() && now.Sub(st.LastSuccess) > 2*pollTimeout {
		st.Err, st.failed, st.outage = errNoResponse, now, now
	}
	return st
}

// recordResult records how a poll has ended. Only the polls tell whether the backend responds.
func (s *Backend) recordResult(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.state = s.stateAt(now)
	st := &s.state
	if err != nil {
		st.Err, st.failed = s.causeOf(err), now
		if now.Sub(st.LastSuccess) >= pollTimeout {
			st.outage = now
		}
		return
	}

	for _, listing := range []*Reading{&st.Locks, &st.Jobs} {
		if st.Err != nil && listing.At.IsZero() { // Its error was that of the backend.
			listing.Err = nil
		}
	}
	st.Err, st.LastSuccess = nil, now
}

// listingOf returns the reading of a listing that has ended with err, which may be nil.
func (s *Backend) listingOf(began time.Time, err error) Reading {
	switch {
	case err == nil:
		return Reading{At: began}
	case errors.Is(err, driverkit.ErrIncomplete) && driverkit.IsAboutOneEntry(err): // It has all other entries.
		return Reading{At: began, Err: s.causeOf(err)}
	}
	return Reading{Err: s.causeOf(err)}
}
