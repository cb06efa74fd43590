package zklock

import (
	"cmp"
	"context"
	"errors"
	"math/bits"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// indexDir is the expiry index, below the root. No lock's name is escaped to it. Servers have no TTL nodes by default,
// so clients delete expired results and minimum holds, and find them here without reading the live ones:
//
//	<indexDir>/<bucket>/<name of the node>    data: the name of its directory
//
// A bucket is the Unix time at which its results have expired. It is only a hint, by the writer's clock.
const indexDir = "%expiry"

// bucketOf rounds up the end of a window by at most an eighth of it or a second, which keeps the buckets few.
func bucketOf(now time.Time, window time.Duration) time.Time {
	step := int64(1) << bits.Len64(uint64(window/(16*time.Second)))
	return time.Unix((now.Add(window).Unix()/step+1)*step, 0)
}

func (d *Driver) bucketPath(due time.Time) string {
	return d.root + "/" + indexDir + "/" + strconv.FormatInt(due.Unix(), 10)
}

const (
	sweepTimeout    = time.Minute            // of one sweep, and the delay after one that left something behind
	sweepCloseGrace = 500 * time.Millisecond // how long Close waits for a sweep, so that short-lived processes clean up
)

// sweeper deletes the expired results of all clients below the root. It runs when the driver is first used for a Once or
// a persistent minimum hold, and then whenever a bucket is due.
type sweeper struct {
	driver   *Driver
	first    sync.Once
	runner   driverkit.Runner
	failures driverkit.CleanupFailures

	mu     sync.Mutex
	timer  *time.Timer
	next   time.Time // when timer fires; zero: it does not
	closed bool
}

func (s *sweeper) start() { s.first.Do(s.run) }

// runAt schedules a sweep, unless an earlier one is scheduled.
func (s *sweeper) runAt(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runAtLocked(t)
}

func (s *sweeper) runAtLocked(t time.Time) {
	if s.closed || (!s.next.IsZero() && !t.Before(s.next)) {
		return
	}
	if s.timer != nil {
		s.timer.Stop()
	}
	// The jitter lets one process do the work before the others read the index.
	s.next = t
	s.timer = time.AfterFunc(time.Until(t)+task.Jitter(time.Second), s.run)
}

// run starts a sweep. If one is in progress, it schedules another attempt.
func (s *sweeper) run() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = time.Time{}
	if s.closed {
		return
	}

	started := s.runner.StartIfDue(s.driver.tasks, 0, s.sweepAndLog)
	if !started {
		s.runAtLocked(time.Now().Add(time.Second))
	}
}

// sweepAndLog runs a sweep, and schedules a retry if it fails.
func (s *sweeper) sweepAndLog() {
	ctx, cancel := context.WithTimeout(s.driver.tasks, sweepTimeout)
	defer cancel()
	err := s.sweep(ctx)
	if s.driver.tasks.Err() == nil {
		s.failures.Note(s.driver.opts.Logger, "zklock", err)
	}
	if err != nil {
		s.runAt(time.Now().Add(sweepTimeout))
	}
}

func (s *sweeper) close() {
	s.mu.Lock()
	s.closed = true
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	s.runner.Wait(sweepCloseGrace)
	s.failures.Close()
}

// sweep empties the buckets that are due, and schedules the next sweep.
func (s *sweeper) sweep(ctx context.Context) error {
	d, index := s.driver, s.driver.root+"/"+indexDir
	buckets, err := d.session.Children(ctx, index)
	if err != nil {
		return err
	}

	var due []time.Time
	for _, name := range buckets.Children {
		seconds, err := strconv.ParseInt(name, 10, 64)
		if err != nil {
			continue
		}
		if t := time.Unix(seconds, 0); t.After(time.Now()) {
			s.runAt(t)
		} else {
			due = append(due, t)
		}
	}
	if len(due) == 0 {
		return nil
	}

	// A write is the only way to read the servers' clock.
	now, err := d.session.Set(ctx, index, []byte{}, session.AnyVersion)
	if err != nil {
		return err
	}

	slices.SortFunc(due, time.Time.Compare)
	errs := make([]error, len(due))
	task.Each(due, 4, func(i int, t time.Time) { errs[i] = s.sweepBucket(ctx, d.bucketPath(t), now.Mtime) })
	return cmp.Or(errs...)
}

// sweepBucket deletes the expired results of a bucket and then the bucket. If entries remain, it schedules a retry.
func (s *sweeper) sweepBucket(ctx context.Context, bucket string, nowMs int64) error {
	entries, err := s.driver.session.Children(ctx, bucket)
	if err != nil {
		return err
	}
	errs := make([]error, len(entries.Children))
	task.Each(entries.Children, maxInFlight, func(i int, name string) {
		errs[i] = s.sweepEntry(ctx, bucket, name, nowMs)
	})
	_, err = s.driver.session.Delete(ctx, bucket)
	if errors.Is(err, zk.ErrNotEmpty) { // A result that is still live is no failure.
		s.runAt(time.Now().Add(sweepTimeout))
		err = nil
	}
	return errors.Join(cmp.Or(errs...), err)
}

// sweepEntry deletes a node if it has expired, and then its entry. It leaves entries that it does not understand.
func (s *sweeper) sweepEntry(ctx context.Context, bucket, name string, nowMs int64) error {
	d := s.driver
	entry, err := d.session.Get(ctx, bucket+"/"+name)
	if err != nil || !entry.Exists() {
		return err
	}
	n, _ := parseNode(name)
	lock, ok := unescape(string(entry.Data))
	// Node and entry were created by one transaction, so they have the same ctime.
	if !ok || n.window == 0 || remaining(n, entry.Stat, nowMs) > 0 {
		return nil
	}
	if err := d.deleteExpired(ctx, lock, n); err != nil {
		return err
	}
	_, err = d.session.Delete(ctx, bucket+"/"+name)
	return err
}

// deleteExpired deletes the node of an entry and, if it is a permit, the others of its minimum hold.
func (d *Driver) deleteExpired(ctx context.Context, name string, n node) error {
	dir, nodes := d.dir(name), []node{n}
	if n.kind == driver.Permits {
		dir += "/" + leasesDir
		l, err := d.syncAndList(ctx, dir)
		if err != nil {
			return err
		}
		nodes = l.nodesOf(n.id)
	}
	_, err := d.removeAll(ctx, dir, nodes)
	return err
}
