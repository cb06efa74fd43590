package arguments

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/cronlock/gocronlock"
)

func TestLocksAndJobs(t *testing.T) {
	for _, group := range []cases{lockCases, operatorCases, jobCases} {
		for name, run := range group {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { check(t, run) })
			})
		}
	}
}

type workFunc = func(context.Context) error

// contend calls do with one text from eight goroutines of two processes, and overwrites each argument as soon as its call
// has returned. Some of the calls time out. No two may work at once, and no lock may stay held.
func (c *caller) contend(do func(locks *pawl.Client, text string, work workFunc) error) {
	var holders atomic.Int32
	work := func(ctx context.Context) error {
		count := holders.Add(1)
		defer holders.Add(-1)
		if count > 1 {
			c.Error("VIOLATION: two holders")
		}
		time.Sleep(2 * time.Millisecond)
		return c.work(ctx)
	}

	var callers sync.WaitGroup
	for _, locks := range []*pawl.Client{c.locks, c.other} {
		for _, wait := range []time.Duration{time.Millisecond, time.Second, time.Second, time.Second} {
			callers.Go(func() {
				for range 5 {
					text := c.temporary("item")
					err := do(locks.With(pawl.Options{Wait: wait}), text, work)
					overwrite(text)

					c.keep(err)
					timedOut := wait < time.Second && errors.Is(err, context.DeadlineExceeded)
					if err != nil && !timedOut {
						c.Error(err)
					}
				}
			})
		}
	}
	callers.Wait()

	time.Sleep(time.Second) // for the cleanups
	for info, err := range c.locks.List(c.ctx, "") {
		c.Errorf("%q is still held (%v)", info.Name, err)
	}
}

// lockCase is the case of a function that makes a lock of a text.
func lockCase[L pawl.Locker](newLock func(*pawl.Client, string) L) func(*caller) {
	return func(c *caller) {
		c.contend(func(locks *pawl.Client, name string, work workFunc) error {
			lock := newLock(locks, name)
			c.keep(lock)
			return lock.Do(c.ctx, work)
		})
	}
}

var lockCases = cases{
	"pawl.Client.Mutex":     lockCase((*pawl.Client).Mutex),
	"pawl.Client.FairMutex": lockCase((*pawl.Client).FairMutex),
	"pawl.Client.RWMutex":   lockCase((*pawl.Client).RWMutex),
	"pawl.Client.Semaphore": lockCase(func(locks *pawl.Client, name string) *pawl.Semaphore {
		return locks.Semaphore(name, 1)
	}),
	"pawl.Striped.Of": lockCase(func(locks *pawl.Client, key string) *pawl.Mutex {
		stock := locks.Striped("stock", 4)
		return stock.Segment(stock.Of(key))
	}),
	"pawl.Client.Striped": func(c *caller) {
		c.contend(func(locks *pawl.Client, name string, work workFunc) error {
			stock := locks.Striped(name, 4)
			c.keep(stock)
			return stock.Segment(0).Do(c.ctx, work)
		})
	},
	"pawl.Client.With": func(c *caller) {
		c.keep(c.locks.With(*temporaryFields[pawl.Options](c)))
		c.contend(func(locks *pawl.Client, text string, work workFunc) error {
			return locks.With(pawl.Options{Group: text, Note: text, Holder: text}).Mutex("item").Do(c.ctx, work)
		})
	},
	"pawl.Once": func(c *caller) {
		var runs atomic.Int32
		c.contend(func(locks *pawl.Client, key string, work workFunc) error {
			got, err := pawl.Once(c.ctx, locks, key, time.Hour, func(ctx context.Context) (string, error) {
				runs.Add(1)
				return key, work(ctx)
			})
			if err == nil && (got != "item" || runs.Load() != 1) {
				c.Errorf("VIOLATION: the result is %q after %d runs", got, runs.Load())
			}
			return err
		})
	},
	"pawl.Client.Election": func(c *caller) {
		c.contend(func(locks *pawl.Client, name string, work workFunc) error {
			return locks.Election(name).Run(c.ctx, "address", work)
		})
	},
	"pawl.Election.Run": func(c *caller) {
		c.contend(func(locks *pawl.Client, value string, work workFunc) error {
			return locks.Election("leader").Run(c.ctx, value, work)
		})
	},
	"pawl.Election.Campaign": func(c *caller) {
		c.hold(c.locks.Election("leader").Campaign(c.ctx, c.temporary("address")))
		c.must(c.other.Election("leader").Leader(c.ctx))
	},
	"pawl.Client.Attach": func(c *caller) {
		ticket, err := c.hold(c.other.Mutex("item").Lock(c.ctx)).Detach()
		c.must(err)
		c.hold(c.locks.Attach(c.ctx, c.temporary(ticket)))
	},
	"pawl.FromContext": func(c *caller) {
		lease := c.hold(c.locks.Mutex("item").Lock(c.ctx))
		c.keep(pawl.FromContext(lease.Context(c.ctx), c.temporary("item")))
	},
}

var operatorCases = cases{
	"pawl.Client.Inspect": func(c *caller) {
		c.hold(c.other.Mutex("held").Lock(c.ctx))
		c.must(c.locks.Inspect(c.ctx, c.temporary("held")))
		c.must(c.locks.Inspect(c.ctx, c.temporary("free")))
	},
	"pawl.Client.List": func(c *caller) { c.keep(c.locks.List(c.ctx, c.temporary("item"))) },
	"pawl.Client.Steal": func(c *caller) {
		c.hold(c.other.Mutex("item").Lock(c.ctx))
		info, err := c.locks.Inspect(c.ctx, "item")
		c.must(err)

		c.must(c.locks.Steal(c.ctx, c.temporary("item"), info.Holders[0]))
		c.fails(c.locks.Steal(c.ctx, c.temporary("item"), info.Holders[0]), pawl.ErrNotHeld)
	},
	"pawl.Client.DeleteResult": func(c *caller) {
		c.must(pawl.Once(c.ctx, c.other, "item", time.Hour, func(context.Context) (int, error) { return 1, nil }))
		info, err := c.locks.Inspect(c.ctx, "item")
		c.must(err)

		c.must(c.locks.DeleteResult(c.ctx, c.temporary("item"), c.temporary(info.Result.ID), nil))
	},
}

var hourly = cronlock.Every(time.Hour)

// failJob lets the current tick of a schedule fail.
func (c *caller) failJob(schedule *pawl.Schedule) {
	ctx, cancel := context.WithTimeout(c.ctx, 90*time.Minute)
	defer cancel()
	c.keep(schedule, schedule.Run(ctx, func(ctx context.Context) error {
		c.keep(ctx)
		return errors.New("the job has failed")
	}))
}

func (c *caller) cronJob(plan pawl.Plan) cronlock.Job {
	job := temporaryFields[cronlock.Job](c)
	job.Locks, job.Plan = c.locks, plan
	return *job
}

var jobCases = cases{
	"pawl.Client.Schedule":   func(c *caller) { c.failJob(c.locks.Schedule(c.temporary("job"), time.Hour)) },
	"pawl.Client.ScheduleOn": func(c *caller) { c.failJob(c.locks.ScheduleOn(c.temporary("job"), hourly)) },
	"pawl.Client.Job":        func(c *caller) { c.must(c.locks.Job(c.ctx, c.temporary("job"))) },
	"pawl.Client.Jobs":       func(c *caller) { c.keep(c.locks.Jobs(c.ctx, c.temporary("job"))) },
	"pawl.Client.PauseJob": func(c *caller) {
		c.must(c.locks.PauseJob(c.ctx, c.temporary("job"), c.temporary("operator"), c.temporary("reason")))
	},
	"pawl.Client.ResumeJob": func(c *caller) {
		c.must(c.other.PauseJob(c.ctx, "job", "", ""))
		c.must(c.locks.ResumeJob(c.ctx, c.temporary("job")))
	},
	"pawl.Client.RerunJob": func(c *caller) {
		c.failJob(c.other.Schedule("job", time.Hour))
		c.must(c.locks.RerunJob(c.ctx, c.temporary("job"), time.Now().Truncate(time.Hour), 1))
	},
	"pawl.Client.RerunTicks": func(c *caller) {
		c.failJob(c.other.Schedule("job", time.Hour))
		c.must(c.locks.RerunTicks(c.ctx, c.temporary("job"), pawl.TickSelection{All: true}))
	},
	"pawl.Client.DismissTicks": func(c *caller) {
		c.failJob(c.other.Schedule("job", time.Hour))
		c.must(c.locks.DismissTicks(c.ctx, c.temporary("job"), pawl.TickSelection{All: true}))
	},
	"pawl.Client.DeleteJob": func(c *caller) {
		c.failJob(c.other.Schedule("job", time.Hour))
		c.must(c.locks.DeleteJob(c.ctx, c.temporary("job")))
	},

	"cronlock.Parse": func(c *caller) {
		c.must(cronlock.Parse(c.temporary("@daily")))
		c.must(cronlock.Parse(c.temporary("CRON_TZ=Europe/Berlin 0 3 * * *")))
		c.keep(cronlock.Parse(c.temporary("@every day")))
	},
	"cronlock.Job.Do":   func(c *caller) { c.must(c.cronJob(hourly).Do(c.ctx, c.work)) },
	"cronlock.Job.Wrap": func(c *caller) { c.keep(c.cronJob(hourly).Wrap()) },
	"cronlock.Job.Try": func(c *caller) {
		daily, err := cronlock.Parse("@daily")
		c.must(err)
		turn, err := c.cronJob(daily).Try(c.ctx)
		c.must(turn, err)
		c.must(turn.End(true))

		time.Sleep(time.Hour) // A call between two ticks is logged.
		_, err = c.cronJob(daily).Try(c.ctx)
		c.fails(err, pawl.ErrInvalid)
	},
	"cronlock/gocronlock.NewElector": func(c *caller) {
		c.keep(gocronlock.NewElector(c.locks, c.temporary("leader"), c.temporary("address")))
	},
	"cronlock/gocronlock.Locker.Lock": func(c *caller) {
		for _, plan := range []pawl.Plan{hourly, nil} {
			locker := gocronlock.Locker{Locks: c.locks, Plan: func(string) pawl.Plan { return plan }}
			lock, err := locker.Lock(c.ctx, c.temporary("job"))
			c.must(lock, err)
			c.must(lock.Unlock(c.ctx))
		}
	},
}
