package workload

import (
	"context"
	"slices"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
)

func generateLock(g *generator, s *Step) {
	s.Locks = []Lock{g.lock()}
	if g.use("detach") {
		s.Detach = true
		s.Pick = g.IntN(g.program.Processes)
		s.AttachAfter = g.upTo(pick(g, millisecond, s.TTL+s.TTL/10))
	}
}

func runLock(c *caller) error {
	lock := c.Step.Locks[0]
	if c.Step.Callback && lock.Kind != Leader {
		do := lock.locker(c.client).Do
		if c.Step.Try {
			do = lock.locker(c.client).TryDo
		}
		return do(c.ctx, func(ctx context.Context) error { return c.callback(ctx, lock) })
	}

	l, err := c.acquire(lock)
	if err != nil {
		return err
	}
	ctx := l.Context(c.parent)
	lease := c.granted(ctx, lock, l)
	c.work(ctx, lease)
	if c.Step.Detach && c.detach(lease) {
		return nil
	}
	c.unlock(lease)
	return nil
}

func (c *caller) acquire(lock Lock) (*pawl.Lease, error) {
	switch {
	case lock.Kind == Leader:
		return c.client.Election(lock.Name).Campaign(c.ctx, c.Process.String())
	case c.Step.Try:
		return lock.locker(c.client).TryLock(c.ctx)
	}
	return lock.locker(c.client).Lock(c.ctx)
}

// detach passes a lease to another process, which works under it and unlocks it. It returns false if Detach fails.
func (c *caller) detach(lease *Lease) bool {
	ticket, err := lease.handle.Detach()
	c.runner.update(func() {
		lease.Detached = true
		c.runner.eventLocked("%v detaches %v: %v", c.Call, lease, err)
	})
	if err != nil {
		return false
	}
	task.Sleep(c.runner.ctx, c.Step.AttachAfter.Std())

	process := c.runner.Process(c.Step.Pick)
	next := c.runner.begin(process.ctx, process, c.Step, nil)
	c.runner.update(func() { next.Attaches = lease })
	l, err := next.client.Attach(next.ctx, ticket)
	if err == nil {
		ctx := l.Context(process.ctx)
		attached := next.granted(ctx, lease.Lock, l)
		next.work(ctx, attached)
		next.unlock(attached)
	}
	next.end(err)
	return true
}

func generateAll(g *generator, s *Step) {
	for range 2 + g.IntN(2) {
		l := g.lock()
		if l.Kind == Leader || g.oneIn(2) {
			l = pick(g, segments[0], segments[1], g.lockOf(Exclusive))
		}
		s.Locks = append(s.Locks, l)
	}
}

func runAll(c *caller) error {
	var lockers []pawl.Locker
	for _, l := range c.Step.Locks {
		lockers = append(lockers, l.locker(c.client))
	}
	all := pawl.All(lockers...)
	locks := merge(c.Step.Locks)
	if c.Step.Callback {
		do := all.Do
		if c.Step.Try {
			do = all.TryDo
		}
		return do(c.ctx, func(ctx context.Context) error { return c.callback(ctx, locks...) })
	}

	acquire := all.Lock
	if c.Step.Try {
		acquire = all.TryLock
	}
	handles, err := acquire(c.ctx)
	if err != nil {
		return err
	}
	ctx := handles.Context(c.parent)
	leases := c.grantedIn(ctx, locks)
	c.work(ctx, leases...)
	for _, lease := range slices.Backward(leases) {
		c.unlock(lease)
	}
	return nil
}

// The Pick of a striped step is the segment that has what it looks for, or one of these.
const (
	inNoSegment = 2
	eachSegment = 3
)

func generateStriped(g *generator, s *Step) {
	s.Locks = segments
	s.Pick = pick(g, 0, 1, inNoSegment, eachSegment)
	s.Try = s.Try && s.Pick != eachSegment
}

func runStriped(c *caller) error {
	striped := c.client.Striped(stripedName, len(segments))
	visit := func(ctx context.Context, i int) (bool, error) {
		return i == c.Step.Pick, c.callback(ctx, segments[i])
	}
	if c.Step.Pick == eachSegment {
		return striped.Each(c.ctx, func(ctx context.Context, i int) error { return c.callback(ctx, segments[i]) })
	}
	search := striped.Any
	if c.Step.Try {
		search = striped.TryAny
	}
	_, err := search(c.ctx, c.ID, visit)
	return err
}
