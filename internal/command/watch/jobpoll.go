package watch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// maxWantedJobs is how many viewed jobs are polled. Further ones are updated by the listings.
const maxWantedJobs = 10

// absentJobInterval is how often a viewed name without a history is read. Most are search texts, which never get one.
const absentJobInterval = 5 * time.Second

// listJobs reads all histories. A job is judged when it is read, and one that cannot be read keeps its last state.
func (s *Backend) listJobs(ctx context.Context) (n int, err error) {
	ctx, stop := callctx.WithProgressTimeout(ctx, maxListInterval)
	defer stop()
	began := time.Now()
	found := map[string]bool{}
	for history, failure := range s.Client.Jobs(ctx, s.Prefix) {
		if failure != nil {
			err = failure
			break
		}
		found[history.Name] = true
		s.recordJob(history, began)
	}
	unread := err
	if errors.Is(err, errors.ErrUnsupported) {
		unread = nil
	}
	s.mu.Lock()
	s.state.Jobs = s.listingOf(began, unread)
	known, polled := slices.Collect(maps.Keys(s.jobs)), maps.Clone(s.wantedJobs)
	s.mu.Unlock()
	for _, name := range known {
		switch _, isPolled := polled[name]; {
		case found[name]:
		case unread == nil:
			s.recordJob(pawl.Job{Name: name}, began)
		case errors.Is(unread, driverkit.ErrIncomplete): // Only a read tells whether the job was deleted.
			s.ReadJob(ctx, name)
		case !isPolled:
			s.recordUnreadJob(name, unread)
		}
	}
	return len(found), err
}

// pollJobs reads the jobs that users are viewing.
func (s *Backend) pollJobs(ctx context.Context) {
	for task.Sleep(ctx, pollInterval) {
		for _, name := range s.selectJobs() {
			s.ReadJob(ctx, name)
		}
	}
}

// selectJobs picks the jobs for one poll: those that are viewed, then some that a short failure has outdated. A listing
// follows an outage within seconds, but may follow a short failure only after a minute.
func (s *Backend) selectJobs() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.wantedJobs, func(_ string, w interest) bool { return time.Since(w.at) > 3*pollInterval })
	for name, w := range s.wantedJobs {
		if _, hasHistory := s.jobs[name]; hasHistory || time.Since(w.read.At) >= absentJobInterval {
			names = append(names, name)
		}
	}

	for name, j := range s.jobs {
		isOutdated := !s.state.Current(j.Reading()) && s.state.forAlerts().Current(j.Reading())
		if isOutdated && len(names) < maxWantedJobs && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// ReadJob updates one job from the backend.
func (s *Backend) ReadJob(ctx context.Context, name string) error {
	ctx, stop := context.WithTimeout(ctx, pollTimeout)
	defer stop()
	began := time.Now()
	history, err := s.Client.Job(ctx, name)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		s.recordUnreadJob(name, err)
		return err
	}
	history.Name = name
	s.recordJob(history, began)
	return nil
}

// recordUnreadJob records a failure to read a job.
func (s *Backend) recordUnreadJob(name string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recordUnread(s.wantedJobs, name, err)
	if j, ok := s.jobs[name]; ok {
		j.unread = s.causeOf(err)
		s.jobs[name] = j
	}
}

// recordJob stores the result of a read that began at the given time, unless that of a later one is known.
func (s *Backend) recordJob(history pawl.Job, read time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := history.Name
	if w, ok := s.wantedJobs[name]; ok && read.After(w.read.At) {
		s.wantedJobs[name] = interest{at: w.at, read: Reading{At: read}}
	}
	switch {
	case s.jobs[name].read.After(read):
	case HasHistory(history):
		j := judgeJob(history, read, s.whenNoticed(history, read))
		j.Backend = s
		s.jobs[name] = j
	default:
		delete(s.jobs, name)
	}
}

// whenNoticed returns Job.noticed for a history that has just been read. The caller holds s.mu.
func (s *Backend) whenNoticed(history pawl.Job, read time.Time) time.Time {
	switch old, isKnown := s.jobs[history.Name]; {
	case !isKnown && !s.state.forAlerts().Current(s.state.Jobs), history.Last == nil:
		return time.Time{}
	case old.Last != nil && old.Last.Started.Equal(history.Last.Started):
		return old.noticed
	}
	return read
}

// Job returns the last known state of a job, or nil. It marks the job as being viewed, so that it is polled.
func (s *Backend) Job(name string) *Job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w, again := s.wantedJobs[name]; again || len(s.wantedJobs) < maxWantedJobs {
		s.wantedJobs[name] = interest{at: time.Now(), read: w.read}
	}
	j, ok := s.jobs[name]
	if !ok {
		return nil
	}
	return &j
}

// LastJobRead returns the reading of a viewed job. If Job returns nil, it had no history then.
func (s *Backend) LastJobRead(name string) Reading {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wantedJobs[name].read
}
