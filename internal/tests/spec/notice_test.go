package spec

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// Such a wait deadlocks with a caller that keeps to the order.
func TestWaitAgainstTheLockOrderIsReportedOnce(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		var ops []string
		var mu sync.Mutex
		watched := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
			mu.Lock()
			defer mu.Unlock()
			ops = append(ops, string(e.Op)+" "+e.Name)
		}})
		other := pawl.New(backend.Share())
		defer other.Close()
		busy, _ := other.Mutex("a").Lock(t.Context())
		time.AfterFunc(5*time.Second, func() { busy.Unlock() })
		b, _ := watched.Mutex("b").Lock(t.Context())
		for _, name := range []string{"a", "b", "c"} {
			l, err := watched.Mutex(name).Lock(b.Context(t.Context()))
			if err != nil {
				t.Fatal(err)
			}
			l.Unlock()
		}
		b.Unlock()
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		want(t, "events", strings.Join(ops, ", "),
			"waiting b, acquired b, waiting a, out of order a, acquired a, released a, "+
				"waiting b, re-entered b, waiting c, acquired c, released c, released b")
	})
}

// A term or a run cannot be acquired with All, so its name has no place in the lock order.
func TestLeadersAndJobsAreOutsideTheLockOrder(t *testing.T) {
	type work = func(context.Context) error
	type section func(ctx context.Context, c *pawl.Client, name string, fn work) error
	mutex := func(ctx context.Context, c *pawl.Client, name string, fn work) error {
		return c.Mutex(name).Do(ctx, fn)
	}
	leader := func(ctx context.Context, c *pawl.Client, name string, fn work) error {
		return c.Election(name).Run(ctx, "", fn)
	}
	job := func(ctx context.Context, c *pawl.Client, name string, fn work) error {
		return c.Schedule(name, time.Hour).RunTick(ctx, time.Now().Truncate(time.Hour), 0, fn)
	}
	reentering := func(ctx context.Context, c *pawl.Client, name string, fn work) error {
		return job(ctx, c, name, func(ctx context.Context) error { return mutex(ctx, c, name, fn) })
	}
	mutexInJob := func(ctx context.Context, c *pawl.Client, name string, fn work) error {
		return job(ctx, c, "job", func(ctx context.Context) error { return mutex(ctx, c, name, fn) })
	}
	for name, c := range map[string]struct {
		outer, inner section
		notices      int
	}{
		"a mutex under a leader":                     {leader, mutex, 0},
		"a campaign under a mutex":                   {mutex, leader, 0},
		"a mutex under a job":                        {job, mutex, 0},
		"a mutex under a job that re-enters its own": {reentering, mutex, 0},
		"two mutexes under a job":                    {mutexInJob, mutex, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				var notices atomic.Int32
				client, _ := t.process(pawl.Options{OnEvent: func(e pawl.Event) {
					if e.Op == pawl.OutOfOrder {
						notices.Add(1)
					}
				}})
				other, _ := t.process()
				go c.inner(t.Context(), other, "a", sleepFor(5*time.Second))
				synctest.Wait()
				start := time.Now()
				err := c.outer(t.Context(), client, "b", func(ctx context.Context) error {
					return c.inner(ctx, client, "a", nothing)
				})
				synctest.Wait()
				want(t, "the error", err, nil)
				want(t, "the wait", time.Since(start), 5*time.Second)
				want(t, "notices", int(notices.Load()), c.notices)
			})
		})
	}
}
