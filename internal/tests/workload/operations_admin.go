package workload

import (
	"context"
	"strconv"

	"github.com/pawl-lock/pawl/internal/task"
)

// adminTimeout bounds the operations that would otherwise wait for a silent server without a limit.
const adminTimeout = 5 * second

func generateInspect(_ *generator, s *Step) { s.Timeout = adminTimeout }

func runInspect(c *caller) error {
	info, err := c.client.Inspect(c.ctx, c.Step.Locks[0].Name)
	if err != nil {
		return err
	}
	c.runner.update(func() {
		c.Answered = c.runner.eventLocked("%v sees %d holders", c.Call, len(info.Holders))
		c.Result = len(info.Holders)
	})
	c.runner.observe(c.Step.Locks[0].Name)
	for _, err := range c.client.List(c.ctx, "") {
		if err != nil {
			return err
		}
	}
	return nil
}

func generateObserve(g *generator, s *Step) {
	s.Locks = []Lock{g.lockOf(Leader)}
	s.Timeout = grain + g.upTo(2*g.horizon)
}

func runObserve(c *caller) error {
	for leader, err := range c.client.Election(c.Step.Locks[0].Name).Observe(c.ctx) {
		if err != nil {
			return err
		}
		if leader.Term != 0 {
			c.runner.update(func() { c.Terms = append(c.Terms, leader.Term) })
		}
	}
	return nil
}

func generateForceRelease(g *generator, s *Step) {
	s.Timeout = adminTimeout
	s.Process = g.IntN(g.program.Processes)
	s.Pick = g.IntN(12)
}

func runForceRelease(c *caller) error {
	name := c.Step.Locks[0].Name
	info, err := c.client.Inspect(c.ctx, name)
	if len(info.Holders) == 0 {
		return err
	}
	end := c.runner.Disturb(Disturbance{Effect: ForceReleased, Name: name})
	defer end()
	holder := info.Holders[c.Step.Pick%len(info.Holders)]
	err = c.client.Steal(context.WithValue(c.ctx, forceRelease{}, true), name, holder)
	if err == nil {
		c.runner.update(func() { c.ForceReleased = holder.ID })
	}
	return err
}

// forceRelease is the key that marks the context of a force-release.
type forceRelease struct{}

// IsForceRelease reports whether a driver has got ctx from a force-release, and not from the holder's own release.
func IsForceRelease(ctx context.Context) bool { return ctx.Value(forceRelease{}) != nil }

// generateDeleteResult makes several callers delete what they have seen a while ago.
func generateDeleteResult(g *generator, s *Step) {
	s.Process = g.IntN(g.program.Processes)
	s.Work = g.upTo(pick(g, 0, 100*millisecond, 3*second))
	s.Timeout = adminTimeout + s.Work
	s.MoreCallers = g.IntN(6)
	s.Interval = g.upTo(pick(g, 4*g.program.Latency, pick(g, g.works...), second))
}

func runDeleteResult(c *caller) error {
	name := c.Step.Locks[0].Name
	info, err := c.client.Inspect(c.ctx, name)
	if info.Result == nil || !task.Sleep(c.ctx, c.Step.Work.Std()) {
		return err
	}
	run, _ := strconv.Atoi(string(info.Result.Value)) // checkDeletions rejects 0
	c.runner.update(func() {
		c.Result = run
		c.Deleting = c.runner.eventLocked("%v deletes the result %s", c.Call, info.Result.Value)
	})
	return c.client.DeleteResult(c.ctx, name, info.Result.ID, nil)
}

func generateResize(g *generator, s *Step) {
	s.Timeout = adminTimeout
	s.Locks = []Lock{{Kind: Permits, Name: semaphoreName, Weight: 1, Limit: pick(g, 1, 2, 3, 4)}}
}

func runResize(c *caller) error {
	lock := c.Step.Locks[0]
	return c.client.Semaphore(lock.Name, lock.Limit).Resize(c.ctx)
}

func generateClose(g *generator, s *Step) {
	s.Locks = nil
	s.AfterRequests = pick(g, 0, 0, 1, 2, 3)
}

func runClose(c *caller) error {
	c.Process.awaitRequests(c.Step.AfterRequests)
	c.runner.replace(c.Process, Closed)
	return nil
}
