package dial

import (
	"context"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// On the shared connection, rueidis ignores a context while its buffer is full or another command dials. And when a
// deadline passes, it may close the connection under the application's own commands. So those of pawl get no deadline
// there, unless the client is pawl's own and has only one shared connection. With several, only a command that is still
// in flight shows that one of them is silent.

// HonorsDeadline is true if the buffer of the shared connection surely has room, and no probe may be dialing it.
func (c *client) HonorsDeadline() bool {
	hasRoom := c.sent.Load()-c.answered.Load() < ownBuffer/4
	return c.own && !c.Cluster() && hasRoom && !c.router.isProbing()
}

// uninterrupted is a context that rueidis checks before it sends a command, and that does not interrupt it later.
type uninterrupted struct{ context.Context }

func (uninterrupted) Deadline() (time.Time, bool) { return time.Time{}, false }
func (uninterrupted) Done() <-chan struct{}       { return nil }

// sharedContext returns the context for a command on the shared connection.
func (c *client) sharedContext(ctx context.Context) context.Context {
	if c.own && !c.Cluster() {
		return ctx
	}
	return uninterrupted{ctx}
}

// doShared sends a command on the shared connection. One that is abandoned stays in the buffer until a later one has
// returned, since responses come in order.
func (c *client) doShared(ctx context.Context, cmd rueidis.Completed) wire.Result {
	n := c.sent.Add(1)
	command := c.router.beginShared(ctx)
	result := c.result(c.Client.Do(c.sharedContext(ctx), cmd))
	c.router.endShared(command, result.Err)
	if ctx.Err() == nil && n > c.answered.Load() { // a race can only lower the number, which is safe
		c.answered.Store(n)
	}
	return result
}

func (c *client) SuspectShared() (probe bool) { return c.router.suspect() }
func (c *client) DistrustShared()             { c.router.distrust() }

// ProbeShared sets no deadline, so that it sees the end of a stall. That also keeps the deadlines of later commands from
// closing the connection: rueidis pipelines them behind it.
func (c *client) ProbeShared(ctx context.Context, probe wire.Command) {
	defer c.router.probeEnded()
	cmd, _ := c.build(probe, onShared) // it has one key
	c.doShared(ctx, cmd)
}
