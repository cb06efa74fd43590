package sim

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// memoryServer is memlock behind the network: each method of its driver is one request.
type memoryServer struct{ backend *memlock.Driver }

func (s memoryServer) connect(l *link) driver.Driver { return &memoryClient{l, s.backend.Share()} }
func (s memoryServer) restartEmpty()                 { s.backend.Wipe() }
func (s memoryServer) evict(name string, _ int)      { s.backend.Expire(name) }

// atServer is the context of a request that has arrived. Its caller can no longer cancel it.
var atServer = context.Background()

type memoryClient struct {
	link   *link
	remote *memlock.Driver
}

// withLossyNotify lets the faults of the link drop the notifications of r.
func (c *memoryClient) withLossyNotify(r driver.Request) driver.Request {
	notify := r.Notify
	r.Notify = func(s driver.Signal) {
		f := c.link.drawFate()
		if f.lost() {
			c.link.disturb(f)()
			return
		}
		notify(s)
	}
	return r
}

// applied records a vote, unless err says that the server has refused the request.
func (c *memoryClient) applied(err error, h driver.Hold, a action, token int64) {
	if err == nil {
		c.link.world.votes.record(h.ID, c.link.server, a, token)
	}
}

// within bounds a request as the contract of a driver requires.
func within(ctx context.Context, ttl time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(ttl, time.Second))
}

// grant sends a request that starts a TTL.
func (c *memoryClient) grant(ctx context.Context, method string, h driver.Hold,
	f func() (driver.Grant, error)) (driver.Grant, error) {
	ctx, cancel := within(ctx, h.TTL)
	defer cancel()
	sent := driver.Now()
	g, err := invoke(ctx, c.link, method, h, f)
	g.Sent = sent
	return g, err
}

// change sends a request that changes h.
func (c *memoryClient) change(ctx context.Context, method string, h driver.Hold, f func() error) error {
	ctx, cancel := within(ctx, h.TTL)
	defer cancel()
	return command(ctx, c.link, method, h, f)
}

func (c *memoryClient) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	remote, err := c.remote.Enter(ctx, c.withLossyNotify(r))
	if err != nil {
		return nil, err
	}
	return &memoryPlace{client: c, hold: r.Hold, remote: remote}, nil
}

func (c *memoryClient) Renew(ctx context.Context, holds []driver.Hold) []error {
	holds = slices.Clone(holds)
	errs, err := invoke(ctx, c.link, "Renew", holds, func() ([]error, error) {
		errs := c.remote.Renew(atServer, holds)
		for i, h := range holds {
			c.applied(errs[i], h, extended, 0)
		}
		return errs, nil
	})
	if err != nil {
		return slices.Repeat([]error{err}, len(holds))
	}
	return errs
}

func (c *memoryClient) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	return c.change(ctx, "Release", h, func() error {
		err := c.remote.Release(atServer, h, end)
		if end.Keep > 0 {
			c.applied(err, h, stored, 0)
		}
		return err
	})
}

func (c *memoryClient) Raise(ctx context.Context, h driver.Hold, token int64) error {
	return c.change(ctx, "Raise", h, func() error {
		err := c.remote.Raise(atServer, h, token)
		c.applied(err, h, raised, token)
		return err
	})
}

func (c *memoryClient) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	return c.grant(ctx, "Attach", r.Hold, func() (driver.Grant, error) {
		g, err := c.remote.Attach(atServer, c.withLossyNotify(r))
		c.applied(err, r.Hold, extended, 0)
		return g, err
	})
}

func (c *memoryClient) Resize(ctx context.Context, name string, limit int) error {
	return command(ctx, c.link, "Resize", name, func() error { return c.remote.Resize(atServer, name, limit) })
}

func (c *memoryClient) Inspect(ctx context.Context, name string) (driver.Record, error) {
	return invoke(ctx, c.link, "Inspect", name, func() (driver.Record, error) {
		return c.remote.Inspect(atServer, name)
	})
}

// List bypasses the network.
func (c *memoryClient) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return c.remote.List(ctx, prefix)
}

func (c *memoryClient) Result(ctx context.Context, name string) (driver.Result, error) {
	r, err := invoke(ctx, c.link, "Result", name, func() (storedResult, error) {
		r, err := c.remote.Result(atServer, name)
		return storedResult(r), err
	})
	return driver.Result(r), err
}

// storedResult is a driver.Result that is readable in the log.
type storedResult driver.Result

func (r storedResult) String() string { return string(r.Value) }

// ListResults bypasses the network.
func (c *memoryClient) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return c.remote.ListResults(ctx, prefix)
}

func (c *memoryClient) DeleteResult(ctx context.Context, r driver.Result) error {
	return command(ctx, c.link, "DeleteResult", r.Name, func() error { return c.remote.DeleteResult(atServer, r) })
}

func (c *memoryClient) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return command(ctx, c.link, "PutResult", name+" "+string(value), func() error {
		return c.remote.PutResult(atServer, name, value, keep)
	})
}

func (c *memoryClient) Incarnation(ctx context.Context) (string, time.Duration, error) {
	type incarnation struct {
		id  string
		age time.Duration
	}
	i, err := invoke(ctx, c.link, "Incarnation", "", func() (incarnation, error) {
		id, age, err := c.remote.Incarnation(atServer)
		return incarnation{id, age}, err
	})
	return i.id, i.age, err
}

// Close leaves the server's side open, because requests may still be on their way to it.
func (c *memoryClient) Close() error { return nil }

type memoryPlace struct {
	client *memoryClient
	hold   driver.Hold

	mu     sync.Mutex // a late request can arrive together with the next one
	remote driver.Place
}

func (p *memoryPlace) Try(ctx context.Context, span int) (driver.Grant, error) {
	return p.client.grant(ctx, "Try", p.hold, func() (driver.Grant, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		g, err := p.remote.Try(atServer, span)
		p.client.applied(err, p.hold, proposed, g.Token)
		return g, err
	})
}

func (p *memoryPlace) Leave(ctx context.Context) error {
	return p.client.change(ctx, "Leave", p.hold, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.remote.Leave(atServer)
	})
}
