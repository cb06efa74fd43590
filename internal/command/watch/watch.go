// Package watch polls the locks and jobs of some backends and reports what is stuck. It derives from successive reads
// what no backend records: how long a lock is usually held, who held it before, and whether its holder still renews it.
// If a backend does not store when a waiter has arrived, that time comes from the reads too.
//
// # What it reads
//
// A [Board] reads up to 100 names of each backend every second, however many users view it. It prefers the names that are
// viewed or waited for, and a search text counts as a viewed name. It lists all names and jobs at an interval between 2 s
// and a minute, depending on the cost of a listing. Without a viewer it pauses for a thousand times the duration of a
// listing, but for at most five minutes. state.go decides which readings are still current.
//
// # How it judges a lock
//
// A previous hold has "expired" if it was watched without a renewal until its TTL ran out. It was "force-released" if this
// Board did that, and otherwise it has just "ended". The usual hold time is the median of the last 20 holds. It leaves out
// the holds that have expired, have missed a renewal or were force-released here, and those whose start or end was not
// seen, as in an outage.
//
// A lock is stuck if callers want it, and it has not changed hands for ten times its usual hold time and for at least
// 10 s. If the usual hold time is not known, a lock is stuck after two minutes with waiters, or after one minute if the
// waiters are seen to give up. For a Once, that time is an hour. A missed renewal, or a wait of over 30 s, is only a
// warning, which the web UI shows in amber.
//
// Leaders and minimum holds are normal. So are the idle nodes of a job, unless the job has no history and has been running
// for six hours. A hold of pawl acquire is never stuck: see [AcquireSuffix].
//
// # How it judges a job
//
// A job is judged by the last run of its latest tick. If that run was interrupted, the job is failing, unless the run before
// that tick's interruptions has succeeded. A rolling deployment can interrupt one tick on several nodes. So one tick alone
// makes the job failing only after three interruptions that span more than ten minutes, or after ten interruptions.
//
// While a failed run is being taken over or retried, the job is failing only if its previous tick has failed too, or after
// ten attempts. A call of RunTick leaves no trace while it waits. So a Board allows such a call 20 s to take a run over,
// counted from when the Board notices that the run has died. A single read, as by pawl job, reports the job as
// failing at once.
//
// A run is slow, and is highlighted, once it has taken ten times as long as usual and more than a minute.
package watch

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// A backend is polled once a second for some of the known names, however many users view the Board. All names are
// listed less often: see repeatListing.
const (
	pollInterval    = time.Second
	pollTimeout     = 5 * time.Second
	maxNamesPerPoll = 100
)

// Board watches some backends until Close.
type Board struct {
	Backends []*Backend

	end func()
	wg  sync.WaitGroup

	mu                  sync.Mutex
	view, viewForAlerts *View
}

// New starts watching. The clients remain the caller's, and must be closed after the Board.
func New(backends ...*Backend) *Board {
	ctx, end := context.WithCancel(context.Background())
	b := &Board{Backends: backends, end: end}
	for _, s := range backends {
		s.locks, s.past, s.clients = map[string]*Lock{}, map[string][]Past{}, map[string]pawl.Holder{}
		s.wanted, s.forced = map[string]interest{}, map[string]string{}
		s.heldBack = map[string]*driverkit.HoldBackError{}
		s.jobs, s.wantedJobs = map[string]Job{}, map[string]interest{}
		b.wg.Go(func() { s.pollLoop(ctx) })
		b.wg.Go(func() { s.pollJobs(ctx) })
		b.wg.Go(func() { s.repeatListing(ctx, s.listJobs) })
		b.wg.Go(func() { s.repeatListing(ctx, s.list) })
	}
	return b
}

// Close stops watching, and waits for the reads in flight.
func (b *Board) Close() {
	b.end()
	b.wg.Wait()
}

// Backend is one watched backend.
type Backend struct {
	Name      string
	URL       string // without secrets; "": not known
	KeyPrefix string // the driver's prefix, for commands that name the backend
	Prefix    string // only names with this prefix are listed
	Client    *pawl.Client

	views atomic.Int64 // calls of Board.View

	mu         sync.Mutex
	locks      map[string]*Lock
	jobs       map[string]Job
	past       map[string][]Past      // by name, the latest last
	clients    map[string]pawl.Holder // by client
	wanted     map[string]interest    // names that a user is viewing
	wantedJobs map[string]interest
	forced     map[string]string // the Past.End of the holds that were force-released here, by hold ID
	last       *Past             // the latest end of any hold
	state      State
	heldBack   map[string]*driverkit.HoldBackError // by name; in a cluster it concerns only some
}

// interest is a name that a user is viewing.
type interest struct {
	at   time.Time // when it was last viewed
	read Reading   // since it was first viewed
}

// recordUnread records a failure to read a name, if that is being viewed.
func (s *Backend) recordUnread(wanted map[string]interest, name string, err error) {
	if w, ok := wanted[name]; ok {
		w.read.Err = s.causeOf(err)
		wanted[name] = w
	}
}

// pollLoop polls the known names.
func (s *Backend) pollLoop(ctx context.Context) {
	for {
		began := time.Now()
		known, others := s.selectNames(began)
		s.poll(ctx, known, others)
		if !task.Sleep(ctx, max(pollInterval-time.Since(began), pollInterval/2)) {
			return
		}
	}
}

// selectNames picks the names for one poll: those that are viewed or waited for, then the least recently read. The
// others are viewed, but are not known to be locks.
func (s *Backend) selectNames(now time.Time) (known, others []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	type candidate struct {
		name  string
		first bool
		seen  time.Time
	}
	var all []candidate
	for name, l := range s.locks {
		_, wanted := s.wanted[name]
		all = append(all, candidate{name, wanted || !l.Blockage.Last.IsZero(), l.Seen})
	}
	for name, w := range s.wanted {
		if now.Sub(w.at) > 3*pollInterval {
			delete(s.wanted, name)
		} else if s.locks[name] == nil {
			all = append(all, candidate{name, true, time.Time{}})
		}
	}
	if len(all) > maxNamesPerPoll {
		slices.SortFunc(all, func(a, b candidate) int {
			if a.first != b.first {
				return map[bool]int{true: -1, false: 1}[a.first]
			}
			return a.seen.Compare(b.seen)
		})
		all = all[:maxNamesPerPoll]
	}
	for _, c := range all {
		if s.locks[c.name] != nil {
			known = append(known, c.name)
		} else {
			others = append(others, c.name)
		}
	}
	if len(known) == 0 {
		known = []string{"pawl"} // A dummy name shows whether the backend responds.
	}
	return known, others
}

// poll reads names concurrently, so that a backend can batch the requests. Only the known ones tell whether it responds.
// A user may have typed any other name, also one that the backend refuses.
func (s *Backend) poll(ctx context.Context, known, others []string) {
	ctx, stop := context.WithTimeout(ctx, pollTimeout)
	defer stop()
	var wg sync.WaitGroup
	for _, name := range others {
		wg.Go(func() {
			if err := s.ReadLock(ctx, name); err != nil {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.recordUnread(s.wanted, name, err)
			}
		})
	}

	var mu sync.Mutex
	var failed error
	for _, name := range known {
		wg.Go(func() {
			err := s.ReadLock(ctx, name)
			if err == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if failed == nil { // the others only fail because of the cancellation
				failed = err
				stop()
			}
		})
	}
	wg.Wait()
	s.recordResult(failed)
}

// ReadLock updates one name from the backend.
func (s *Backend) ReadLock(ctx context.Context, name string) error {
	ctx, stop := context.WithTimeout(ctx, pollTimeout)
	defer stop()
	began := time.Now()
	var holdBack *driverkit.HoldBackError
	info, err := s.Client.Inspect(driverkit.WatchHoldBack(callctx.HoldsOnly(ctx), &holdBack), name)
	if err != nil {
		return err
	}
	if holdBack != nil {
		s.recordHoldBack(name, holdBack)
	}
	s.record(info, began, time.Now())
	return nil
}

// list reads all names.
func (s *Backend) list(ctx context.Context) (n int, err error) {
	ctx, stop := callctx.WithProgressTimeout(ctx, maxListInterval)
	defer stop()
	began := time.Now()
	found := map[string]bool{}
	for i, failure := range s.Client.List(ctx, s.Prefix) {
		if failure != nil {
			err = failure
			break
		}
		found[i.Name] = true
		s.record(i, began, time.Now())
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Locks = s.listingOf(began, err)
	if s.state.Locks.At.IsZero() {
		return 0, err
	}
	for name, l := range s.locks {
		if err == nil && !found[name] && l.Seen.Before(began) {
			s.recordEnded(l, nil, time.Now())
			delete(s.locks, name)
		}
	}
	return len(found), nil
}

// Want marks names as being viewed, so that they are polled first.
func (s *Backend) Want(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		if w, again := s.wanted[name]; again || len(s.wanted) < 10*maxNamesPerPoll {
			s.wanted[name] = interest{time.Now(), w.read}
		}
	}
}

// LastRead returns the reading of a wanted name. If it is not shown, it was free then.
func (s *Backend) LastRead(name string) Reading {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wanted[name].read
}
