// Package dial connects pawl to Redis by rueidis: a client of the caller's, or one of its own for a URL.
package dial

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// client speaks to Redis by rueidis.
type client struct {
	rueidis.Client
	busy    atomic.Bool  // the connection that a client has in any case
	shunned atomic.Int64 // until which driver.Instant it is not used
	idle    atomic.Int32 // about so many were given back to the pool; rueidis does not tell
}

// Over makes a client of rueidis fit for a driver. It stays the caller's.
func Over(c rueidis.Client) wire.Client { return &client{Client: c} }

func (c *client) Cluster() bool { return c.Mode() == rueidis.ClientModeCluster }

// Send takes the connection that the client has in any case, or while that is busy one of its pool. So each is used by
// one at a time, and rueidis writes and reads in this goroutine; it would need others from the first overlap on.
func (c *client) Send(ctx context.Context, until time.Time, cmds []wire.Command) {
	free := int64(driver.Now()) >= c.shunned.Load() && c.busy.CompareAndSwap(false, true)
	if free {
		defer c.busy.Store(false)
	} else {
		defer c.borrow()(cmds)
	}
	send(c.Client, !free, bound{ctx, until}, cmds)
}

// borrow counts a connection of the pool as taken, and then as given back if it has brought an answer.
func (c *client) borrow() (done func([]wire.Command)) {
	if c.idle.Add(-1) < 0 {
		c.idle.Add(1)
	}
	return func(cmds []wire.Command) {
		if _, refused := cmds[0].Err.(wire.Refusal); refused || cmds[0].Err == nil {
			c.idle.Add(1)
		}
	}
}

// Suspect keeps to the pool for a while. A shared connection that is silent ends only when rueidis's own PING fails.
func (c *client) Suspect() (int, int) {
	c.shunned.Store(int64(driver.Now().Add(15 * time.Second)))
	return int(c.idle.Load()), 0
}

func send(c rueidis.CoreClient, pool bool, ctx bound, cmds []wire.Command) {
	if len(cmds) == 1 {
		cmds[0].Reply, cmds[0].Err = result(c.Do(ctx, build(c.B(), &cmds[0], pool)))
		return
	}
	built := make([]rueidis.Completed, len(cmds))
	for i := range cmds {
		built[i] = build(c.B(), &cmds[i], pool)
	}
	for i, r := range c.DoMulti(ctx, built...) {
		cmds[i].Reply, cmds[i].Err = result(r)
	}
}

// Do relies on rueidis for MOVED and ASK. rueidis gives a request up when a context is cancelled, but closes the
// connection when its deadline passes, so the deadline becomes a cancellation.
func (c *client) Do(ctx context.Context, until time.Time, cmd wire.Command) (wire.Reply, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(time.Until(until), cancel).Stop()
	return result(c.Client.Do(ctx, build(c.B(), &cmd, false)))
}

func (c *client) Apart(_ string, until time.Time, cmds []wire.Command) {
	defer c.borrow()(cmds)
	conn, back := c.Dedicate()
	send(conn, false, bound{context.Background(), until}, cmds)
	if cmds[0].Err != nil || cmds[len(cmds)-1].Err != nil { // perhaps the server is the primary no more
		go conn.Close() // which takes a second if the server is silent
		return
	}
	back()
}

// Addr returns the address of the one server, or of the primary that the client knows and the replica that it reads.
func (c *client) Addr() string { return strings.Join(slices.Sorted(maps.Keys(c.Client.Nodes())), ",") }

func (c *client) Nodes(context.Context) ([]wire.Node, error) {
	var out []wire.Node
	for _, node := range c.Client.Nodes() {
		out = append(out, func(ctx context.Context, cmd wire.Command) (wire.Reply, error) {
			return result(node.Do(ctx, build(node.B(), &cmd, false)))
		})
	}
	return out, nil
}

// build makes a command. What rueidis calls blocking takes a connection of its pool.
func build(b rueidis.Builder, cmd *wire.Command, pool bool) rueidis.Completed {
	c := b.Arbitrary(cmd.Name)
	if cmd.Script != "" {
		c = c.Args(cmd.Script, strconv.Itoa(len(cmd.Keys)))
	}
	if c = c.Keys(cmd.Keys...).Args(cmd.Args...); pool {
		return c.Blocking()
	}
	return c.Build()
}

func result(r rueidis.RedisResult) (wire.Reply, error) {
	value, err := r.ToAny()
	return wire.Reply{Value: value}, problem(err)
}

func problem(err error) error {
	var op *net.OpError
	switch refusal, ok := rueidis.IsRedisErr(err); {
	case err == nil || rueidis.IsRedisNil(err):
		return nil
	case ok:
		return wire.Refusal(refusal.Error())
	case errors.Is(err, rueidis.ErrNoSlot) || errors.As(err, &op) && op.Op == "dial":
		return wire.Unsent{Why: err}
	}
	return err
}

// bound is a context with a deadline that costs no timer unless somebody waits for it. rueidis does so only when its
// connection is not on the synchronous path.
type bound struct {
	context.Context
	at time.Time
}

func (b bound) Deadline() (time.Time, bool) { return b.at, true }

func (b bound) Err() error {
	if time.Now().Before(b.at) {
		return nil
	}
	return context.DeadlineExceeded
}

func (b bound) Done() <-chan struct{} {
	done := make(chan struct{})
	time.AfterFunc(time.Until(b.at), func() { close(done) })
	return done
}

// subscription is a connection that subscribes.
type subscription struct {
	rueidis.DedicatedClient
	stale func() bool // the Sentinels have named another primary since it was made
	lost  <-chan error
}

func (c *client) Listen(l wire.Listener) wire.Subscription {
	at := c.Addr()
	conn, _ := c.Dedicate()
	e := &subscription{DedicatedClient: conn}
	e.stale = func() bool { return c.Mode() == rueidis.ClientModeSentinel && c.Addr() != at }
	e.lost = e.SetPubSubHooks(rueidis.PubSubHooks{
		OnMessage: func(m rueidis.PubSubMessage) { l.Message(m.Channel, m.Message) },
		OnSubscription: func(s rueidis.PubSubSubscription) {
			if s.Kind == "subscribe" {
				l.On(s.Channel)
			}
		},
	})
	return e
}

func (e *subscription) Subscribe(ctx context.Context, channels ...string) error {
	if e.stale() {
		return net.ErrClosed
	}
	return problem(e.Do(ctx, e.B().Subscribe().Channel(channels...).Build()).Error())
}

func (e *subscription) Unsubscribe(ctx context.Context, channels ...string) error {
	return unsubscribe(ctx, e, e.B().Unsubscribe().Channel(channels...).Build())
}

// unsubscribe asks first whether the server serves: rueidis 1.0.79 panics if it says BUSY or MISCONF to this command.
func unsubscribe(ctx context.Context, c rueidis.CommandClient, cmd rueidis.Completed) error {
	if err := c.Do(ctx, c.B().Ping().Build()).Error(); err != nil {
		return problem(err)
	}
	return problem(c.Do(ctx, cmd).Error())
}

func (e *subscription) Lost() <-chan error { return e.lost }

func (c *client) ListenShard(ctx context.Context, channel string, l wire.Listener) error {
	hook := rueidis.WithOnSubscriptionHook(ctx, func(s rueidis.PubSubSubscription) {
		if s.Kind == "ssubscribe" {
			l.On(s.Channel)
		}
	})
	hook = rueidis.WithOnReceiveReturnHook(hook, func(err error, c rueidis.CommandClient) error {
		if ctx.Err() != nil {
			limit, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			unsubscribe(limit, c, c.B().Sunsubscribe().Channel(channel).Build()) // or else the connection has gone
		}
		return err
	})
	return problem(c.Receive(hook, c.B().Ssubscribe().Channel(channel).Build(), func(m rueidis.PubSubMessage) {
		l.Message(m.Channel, m.Message)
	}))
}
