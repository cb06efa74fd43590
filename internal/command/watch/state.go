package watch

// This file decides what is current. The pages, pawl top, the JSON and the metrics all follow it.
//
// A reading is current if its backend responds, and has not failed since. That applies to a lock, to a job, and to a
// listing, without which nothing can be said about all locks. So after an outage, each is unknown until it is read again.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
)

// State is the health of a backend.
type State struct {
	LastSuccess time.Time // its latest successful poll; zero: none yet
	Err         error     // the latest error since then
	Listed      bool      // a listing has ended since the latest error
	Unread      error     // why its latest listing has left out some or all names, or nil
	JobsListed  bool      // all jobs were listed since the latest error
	JobsUnread  error     // why its latest listing of jobs has left out some or all, or nil

	failed     time.Time // when a poll last failed
	jobsFailed time.Time // the end of the last outage, or when the latest listing of jobs that left some out began
}

// Available reports whether the backend responds.
func (st State) Available() bool { return st.Err == nil && !st.LastSuccess.IsZero() }

// Current reports whether a reading of a lock may be shown as its present state. The zero time stands for no reading.
func (st State) Current(read time.Time) bool { return st.Err == nil && read.After(st.failed) }

// CurrentJob is Current for a job, which only the listings keep up to date unless it is viewed. Those are seconds or
// minutes apart, so a failure that is shorter than pollTimeout does not outdate them.
func (st State) CurrentJob(read time.Time) bool {
	return st.Err == nil && !read.IsZero() && !read.Before(st.jobsFailed)
}

// IsStale reports whether j is only the last known state of a job.
func (v *View) IsStale(j *Job) bool { return !v.States[j.Backend].CurrentJob(j.read) }

// ReadAt returns when the job was read.
func (j *Job) ReadAt() time.Time { return j.read }

var errListing = errors.New("the listing is not finished")

// LocksMissing returns why the current rows may not be all locks of the backend, or nil if they are.
func (st State) LocksMissing() error {
	if st.Listed {
		return cmp.Or(st.Err, st.Unread)
	}
	return cmp.Or(st.Err, st.Unread, errListing)
}

// JobsMissing is LocksMissing for the jobs.
func (st State) JobsMissing() error {
	if st.JobsListed {
		return st.Err
	}
	return cmp.Or(st.Err, st.JobsUnread, errListing)
}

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
	case st.Unread != nil:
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
		case st.Unread != nil:
			return "Not all locks in " + s.Name + " can be read"
		case !st.Listed:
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

var errNoResponse = fmt.Errorf("no response within %s", Short(pollTimeout))

// stateAt also notices a poll that outlasts its timeout, as on a file system that hangs. The caller holds s.mu.
func (s *Backend) stateAt(now time.Time) State {
	st := s.state
	if st.Available() && now.Sub(st.LastSuccess) > 2*pollTimeout {
		st.Err = errNoResponse
	}
	return st
}

// recordResult records how a poll has ended.
func (s *Backend) recordResult(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := &s.state
	if err != nil {
		st.Err, st.failed = causeOf(err), time.Now()
		st.Listed = false
		if st.failed.Sub(st.LastSuccess) >= pollTimeout {
			st.JobsListed, st.jobsFailed = false, st.failed.Add(1)
		}
		return
	}

	if st.Err != nil { // The errors of the listings were those of the outage.
		st.JobsUnread = nil
		if !st.Listed {
			st.Unread = nil
		}
	}
	st.Err, st.LastSuccess = nil, time.Now()
}

// recordFailedListing records a listing that has ended early. Only the polls tell whether the backend responds.
func (s *Backend) recordFailedListing(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Listed, s.state.Unread = false, causeOf(err)
}

// recordJobListing records how a listing of jobs has ended. The caller holds s.mu.
func (s *Backend) recordJobListing(began time.Time, unread error) {
	isCurrent := !began.Before(s.state.jobsFailed) // The jobs of a listing that began before the end of an outage are not.
	s.state.JobsListed, s.state.JobsUnread = unread == nil && isCurrent, unread
	if unread != nil && began.After(s.state.jobsFailed) {
		s.state.jobsFailed = began
	}
}

// causeOf returns the error of a read without the name of its lock.
func causeOf(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return errNoResponse
	}
	cause := errors.Unwrap(err)
	if cause != nil && errors.Is(cause, pawl.ErrDenied) == errors.Is(err, pawl.ErrDenied) {
		return cause
	}
	return err
}
