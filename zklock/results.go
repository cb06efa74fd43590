package zklock

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

var _ driver.ResultStore = (*Driver)(nil)

// storedResult is the node of a result and its content.
type storedResult struct {
	node
	session.Content
}

// Result returns the stored result of a Once, or driver.ErrNotHeld. Its remaining time is by this machine's clock,
// unless that says that it has expired.
func (d *Driver) Result(ctx context.Context, name string) (driver.Result, error) {
	if err := cmp.Or(d.life.Ready(ctx), driver.CheckName(name)); err != nil {
		return driver.Result{}, err
	}
	ctx, cancel := d.life.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	if err := d.session.Sync(ctx, d.dir(name)); err != nil {
		return driver.Result{}, err
	}
	return d.liveResult(ctx, name, d.serverClock(ctx))
}

// ListResults yields the results whose names begin with prefix. It reads the names of all children of the root.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	clock := d.serverClock(ctx)
	names := func() ([]string, error) { return d.names(ctx, prefix) }
	return driverkit.ListResults(ctx, names, func(name string) (driver.Result, error) {
		ctx, cancel := d.life.WithTimeout(ctx, inspectTimeout)
		defer cancel()
		return d.liveResult(ctx, name, clock)
	})
}

// serverClock returns a function that tells the time on the servers' clock. Only a write reads that clock, so its first
// call rewrites the empty data of the expiry index. If that fails, it tells the time on this machine's clock.
func (d *Driver) serverClock(ctx context.Context) func() time.Time {
	ahead := sync.OnceValue(func() time.Duration {
		ctx, cancel := d.life.WithTimeout(ctx, requestTimeout)
		defer cancel()
		stat, err := d.session.Set(ctx, d.root+"/"+indexDir, []byte{}, session.AnyVersion)
		if err != nil {
			return 0
		}
		return time.Until(time.UnixMilli(stat.Mtime))
	})
	return func() time.Time {
		offset := ahead()
		return time.Now().Add(offset)
	}
}

// remainingNow is remaining by this machine's clock. That may be ahead, so serverClock decides whether n has expired.
func remainingNow(n node, stat *zk.Stat, serverClock func() time.Time) time.Duration {
	if left := remaining(n, stat, time.Now().UnixMilli()); left > 0 {
		return left
	}
	return remaining(n, stat, serverClock().UnixMilli())
}

// liveResult returns the result of a name unless it has expired.
func (d *Driver) liveResult(ctx context.Context, name string, serverClock func() time.Time) (driver.Result, error) {
	r, err := d.readResult(ctx, name)
	if err != nil {
		return driver.Result{}, err
	}
	left := remainingNow(r.node, r.Stat, serverClock)
	if left <= 0 {
		return driver.Result{}, driver.ErrNotHeld
	}
	return driver.Result{Name: name, Value: r.Data, Remaining: left, Version: r.name}, nil
}

// readResult reads the result of a name, expired or not, or returns driver.ErrNotHeld. A name has at most one, because
// a contender deletes an expired one before it acquires.
func (d *Driver) readResult(ctx context.Context, name string) (storedResult, error) {
	dir := d.dir(name)
	for {
		l, err := d.list(ctx, dir)
		if err != nil {
			return storedResult{}, err
		}
		if len(l.results) == 0 {
			return storedResult{}, driver.ErrNotHeld
		}
		c, err := d.session.Get(ctx, dir+"/"+l.results[0].name)
		if err != nil || c.Exists() {
			return storedResult{l.results[0], c}, err
		}
	}
}

// DeleteResult deletes the node of r, whose name has the ID of its hold, or returns driver.ErrNotHeld.
func (d *Driver) DeleteResult(ctx context.Context, r driver.Result) error {
	if err := cmp.Or(d.life.Ready(ctx), driver.CheckName(r.Name)); err != nil {
		return err
	}
	n, _ := parseNode(r.Version)
	if !n.isResult() || strings.Contains(r.Version, "/") {
		return driver.ErrNotHeld
	}
	ctx, cancel := d.life.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	existed, err := d.session.Delete(ctx, d.dir(r.Name)+"/"+n.name)
	if err != nil {
		return err
	}
	if !existed {
		return driver.ErrNotHeld
	}
	d.removeIndexEntry(ctx, n, time.Now().Add(r.Remaining-n.window))
	return nil
}

// removeIndexEntry deletes the entry of a result that is gone, and was recorded at about the given time. An entry that
// remains after a failure is deleted by the sweep of its bucket.
func (d *Driver) removeIndexEntry(ctx context.Context, result node, recorded time.Time) {
	existed, err := d.session.Delete(ctx, d.bucketPath(bucketOf(recorded, result.window))+"/"+result.name)
	if existed || err != nil {
		return
	}
	// The writer's clock has chosen the bucket.
	index := d.root + "/" + indexDir
	buckets, _ := d.session.Children(ctx, index)
	task.Each(buckets.Children, maxInFlight, func(_ int, bucket string) {
		path := index + "/" + bucket + "/" + result.name
		entry, _ := d.session.Get(ctx, path)
		if entry.Exists() {
			d.session.Delete(ctx, path)
		}
	})
}

// PutResult stores value as the result of name, unless the stored result is greater. It replaces a result in one
// transaction, and stores the first one by acquiring the name.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if err := cmp.Or(d.life.Ready(ctx), driverkit.CheckPut(name, keep)); err != nil {
		return err
	}
	if len(value) > maxResult {
		return invalid("a result has at most %d bytes, not %d", maxResult, len(value))
	}

	ctx, cancel := d.life.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	d.sweeper.start()

	end := driver.End{Keep: keep, Value: value}
	live := false // by the servers' clock, as a contender has found
	for {
		if err := d.session.Sync(ctx, d.dir(name)); err != nil {
			return err
		}
		old, err := d.readResult(ctx, name)
		switch {
		case err == nil && (live || remaining(old.node, old.Stat, time.Now().UnixMilli()) > 0):
			err = d.replaceResult(ctx, name, old, end)
		case err == nil, errors.Is(err, driver.ErrNotHeld):
			err = d.putFirstResult(ctx, name, end)
		}

		live = errors.Is(err, driver.ErrDone)
		if !live && !errors.Is(err, errRetry) {
			return err
		}
	}
}

// replaceResult replaces a live result unless it is greater. It returns errRetry if old is gone.
func (d *Driver) replaceResult(ctx context.Context, name string, old storedResult, end driver.End) error {
	if bytes.Compare(old.Data, end.Value) > 0 {
		return nil
	}
	// recordResult deletes the node of this name, and names the result after this ID.
	replaced := node{name: old.name, kind: driver.Once, id: driverkit.NewResultID()}
	x := &hold{driver: d, Hold: driver.Hold{Name: name}, dir: d.dir(name), nodes: []node{replaced}}
	existed, err := d.recordResult(ctx, x, end)
	if err != nil {
		return err
	}
	if !existed {
		return errRetry
	}
	d.removeIndexEntry(ctx, old.node, time.UnixMilli(old.Stat.Ctime))
	return nil
}

// putLabel describes the hold of putFirstResult, so that concurrent calls wait for each other.
const putLabel = "pawl: storing a result"

// putFirstResult acquires the name as a Once and releases it with a result. A transaction cannot check that a directory
// has no children, so only the queue can order it with other contenders. It returns errRetry or driver.ErrDone if
// another call was first.
func (d *Driver) putFirstResult(ctx context.Context, name string, end driver.End) error {
	h := driver.Hold{Kind: driver.Once, Name: name, ID: driverkit.NewResultID(), Permits: 1, TTL: inspectTimeout}
	p, err := d.Enter(ctx, driver.Request{Hold: h, Who: driver.Holder{Label: putLabel}, Notify: func(driver.Signal) {}})
	if err != nil {
		return err
	}
	_, err = p.Try(ctx, 1)
	if err == nil {
		err = d.Release(ctx, h, end)
	}
	held, isHeld := errors.AsType[*driver.HeldError](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, driver.ErrNotHeld):
		return errNodeGone
	case isHeld && (held.By.ID == "" || held.By.Who.Label == putLabel):
		task.Sleep(ctx, task.Jitter(10*time.Millisecond))
		return errRetry
	}
	p.Leave(ctx) // If ctx has ended, it continues in the background.
	return err
}
