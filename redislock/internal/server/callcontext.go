package server

import (
	"context"
	"time"
)

// callContext is the context of a call that runs in another goroutine. It is like that of context.WithDeadline, but
// ends only by its method end: the goroutine that waits for the call watches the parent and the deadline in any case.
type callContext struct {
	parent   context.Context
	deadline time.Time
	done     chan struct{}
	err      error // set before done is closed
}

func (c *callContext) Done() <-chan struct{} { return c.done }
func (c *callContext) Value(key any) any     { return c.parent.Value(key) }

func (c *callContext) Deadline() (time.Time, bool) {
	if at, ok := c.parent.Deadline(); ok && at.Before(c.deadline) {
		return at, true
	}
	return c.deadline, true
}

func (c *callContext) Err() error {
	if isClosed(c.done) {
		return c.err
	}
	return nil
}

// end ends the context with err, unless it has ended. Only one goroutine may call it.
func (c *callContext) end(err error) {
	if c.err == nil {
		c.err = err
		close(c.done)
	}
}
