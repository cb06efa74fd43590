// Package dial connects pawl to Redis through rueidis: over the caller's client, or over one of its own for a URL.
package dial

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

const (
	avoidSharedFor = 15 * time.Second // longer than rueidis takes to notice a dead connection by its own PING
	purgeTimeout   = 2 * time.Second
)

// client is a wire.Client over rueidis.
//
// Commands use rueidis's shared connection. rueidis keeps that when it is silent or leads to a replica, and it is the
// caller's. Then commands are marked as blocking for a while, so that each takes a connection of rueidis's pool.
//
// On the shared connection, rueidis ignores a context while its buffer is full or another command dials. And when a
// deadline passes, it may close the connection under the caller's own commands. So those of pawl get no deadline there,
// unless the client is pawl's own.
//
// A dedicated connection is only ever closed, never given back: rueidis would send UNSUBSCRIBE on it, and it panics if
// the server refuses that.
type client struct {
	rueidis.Client
	own              bool         // nobody else uses the client
	sent, answered   atomic.Int64 // numbers of the last command on the shared connection, and of the last one that left it
	avoidSharedUntil atomic.Int64 // a driver.Instant
	pooled           atomic.Int32 // pool connections that Do uses now in a cluster
	inUse, peak      atomic.Int32 // pool connections in use, and how many the pool may have because of this client
	owners           slotOwners
}

// Over returns a wire.Client over c, which stays the caller's.
func Over(c rueidis.Client) wire.Client { return &client{Client: c} }

func (c *client) Cluster() bool { return c.Mode() == rueidis.ClientModeCluster }

// HonorsDeadline is true if the buffer of the shared connection surely has room.
func (c *client) HonorsDeadline() bool {
	return c.own && !c.Cluster() && c.sent.Load()-c.answered.Load() < ownBuffer/4
}

// uninterrupted is a context that rueidis checks before it sends a command, and that does not interrupt it later.
type uninterrupted struct{ context.Context }

func (uninterrupted) Deadline() (time.Time, bool) { return time.Time{}, false }
func (uninterrupted) Done() <-chan struct{}       { return nil }

// sharedContext returns the context for a command on the shared connection.
func (c *client) sharedContext(ctx context.Context) context.Context {
	if c.own {
		return ctx
	}
	return uninterrupted{ctx}
}

// doShared sends a command on the shared connection. One that is abandoned stays in the buffer until a later one has
// returned, since responses come in order.
func (c *client) doShared(ctx context.Context, cmd rueidis.Completed) wire.Result {
	n := c.sent.Add(1)
	result := c.result(c.Client.Do(c.sharedContext(ctx), cmd))
	if ctx.Err() == nil && n > c.answered.Load() { // a race can only lower the number, which is safe
		c.answered.Store(n)
	}
	return result
}

func (c *client) Pool(_ context.Context, key string, pipeline bool) string {
	switch {
	case !pipeline && (c.Cluster() || !c.avoidsShared()):
		return ""
	case c.Cluster():
		return "node " + c.owners.guess(c.slot(key))
	}
	return "server"
}

func (c *client) avoidsShared() bool {
	until := c.avoidSharedUntil.Load()
	return until != 0 && int64(driver.Now()) < until
}

// usePool counts a connection of the pool as in use, until done is called.
func (c *client) usePool() (done func()) {
	c.raisePeak(c.inUse.Add(1))
	return func() { c.inUse.Add(-1) }
}

func (c *client) raisePeak(n int32) {
	for old := c.peak.Load(); n > old && !c.peak.CompareAndSwap(old, n); {
		old = c.peak.Load()
	}
}

func (c *client) Do(ctx context.Context, cmd wire.Command) wire.Result {
	pooled := c.avoidsShared()
	if pooled && c.Cluster() { // its node is not known, and waiting for a silent one would delay the others
		defer c.pooled.Add(-1)
		pooled = c.pooled.Add(1) <= wire.MaxInFlight
	}
	if pooled {
		defer c.usePool()()
	}
	built, err := c.build(cmd, pooled)
	if err != nil {
		return wire.Result{Err: err}
	}
	if !pooled {
		return c.doShared(ctx, built)
	}
	result := c.result(c.Client.Do(ctx, built))
	c.evictReplica(ctx, result.Err)
	return result
}

// evictReplica closes the pool connection that was last given back, if err says that it leads to a replica.
func (c *client) evictReplica(ctx context.Context, err error) {
	if refusal, ok := err.(wire.Refusal); !ok || !strings.Contains(string(refusal), "READONLY") || c.Cluster() {
		return
	}
	taken := make(chan struct{})
	go func() { // Dedicate dials if the pool is empty by now, and takes no context
		conn, _ := c.Dedicate()
		close(taken)
		conn.Close()
	}()
	select {
	case <-taken:
	case <-ctx.Done():
	}
}

func (c *client) Pipeline(ctx context.Context, addr string, cmds []wire.Command) []wire.Result {
	// WAIT would block the shared connection. A single command checks the connection that the next WAIT will take.
	pooled := len(cmds) == 1 || cmds[len(cmds)-1].Name == "WAIT" || c.avoidsShared()
	if pooled {
		defer c.usePool()()
	}
	built := make([]rueidis.Completed, len(cmds))
	for i, cmd := range cmds {
		var err error
		if built[i], err = c.build(cmd, pooled); err != nil {
			return []wire.Result{{Err: err}}
		}
	}
	node, keyed := c.Client, slices.IndexFunc(cmds, func(cmd wire.Command) bool { return len(cmd.Keys) > 0 })
	if c.Cluster() { // its DoMulti would redirect the script, and leave WAIT behind
		var err error
		if node, addr, err = c.node(ctx, addr, cmds[keyed].Keys[0]); err != nil {
			return []wire.Result{{Err: wire.Unsent{Why: err}}}
		}
	}
	if !pooled {
		ctx = c.sharedContext(ctx)
	}
	results := make([]wire.Result, len(cmds))
	for i, r := range node.DoMulti(ctx, built...) {
		results[i] = c.result(r)
	}
	if c.Cluster() && keyed == 0 {
		c.owners.learn(c.slot(cmds[0].Keys[0]), addr, results[0].Err)
	} else if pooled {
		c.evictReplica(ctx, results[keyed].Err)
	}
	return results
}

// node returns the node at addr, or with "" one that may have key.
func (c *client) node(ctx context.Context, addr, key string) (rueidis.Client, string, error) {
	nodes := c.Client.Nodes()
	if addr == "" {
		if addr = c.owners.guess(c.slot(key)); nodes[addr] == nil {
			for addr = range nodes { // any node redirects to the right one
				break
			}
		}
	}
	if nodes[addr] == nil { // rueidis learns of a node by following a redirect itself
		c.Client.Do(c.sharedContext(ctx), c.B().Arbitrary("EXISTS").Keys(key).Build())
		nodes = c.Client.Nodes()
	}
	for known, node := range nodes {
		if known == addr || strings.HasPrefix(addr, ":") && strings.HasSuffix(known, addr) { // no host: the same one
			return node, known, nil
		}
	}
	return nil, "", fmt.Errorf("the client does not know the node %s", addr)
}

func (c *client) slot(key string) uint16 {
	cmd := c.B().Get().Key(key).Build()
	return cmd.Slot()
}

func (c *client) Purge(ctx context.Context, probe wire.Command, stuck bool) {
	n := int(c.peak.Swap(0))
	if stuck {
		c.avoidSharedUntil.Store(int64(driver.Now().Add(avoidSharedFor)))
	}
	if stuck || c.Cluster() {
		n = max(n, 1)
	}
	var alive atomic.Int32 // probes may share a connection that works, so each may stand for another one in the pool
	task.Each(make([]struct{}, n), wire.MaxInFlight, func(int, struct{}) {
		defer c.usePool()()
		// A connection that rueidis has switched to pipelining ignores the deadline, and waits for the context only.
		ctx, cancel := context.WithTimeout(ctx, purgeTimeout+time.Second)
		defer cancel()
		cmd, _ := c.build(probe, true) // it has one key
		err := c.result(c.Client.Do(ioDeadline{ctx, time.Now().Add(purgeTimeout)}, cmd)).Err
		if c.evictReplica(ctx, err); err == nil {
			c.raisePeak(alive.Add(1))
		}
	})
}

// ioDeadline is a context whose deadline applies to the connection only. rueidis reads the slot table again after a
// timeout, but not if the context has ended.
type ioDeadline struct {
	context.Context
	at time.Time
}

func (d ioDeadline) Deadline() (time.Time, bool) { return d.at, true }

// Addr returns the address of the one server, or of the primary that the client knows and the replica that it reads.
func (c *client) Addr() string { return strings.Join(slices.Sorted(maps.Keys(c.Client.Nodes())), ",") }

func (c *client) Nodes(context.Context) ([]wire.Node, error) {
	var out []wire.Node
	for _, node := range c.Client.Nodes() {
		out = append(out, func(ctx context.Context, cmd wire.Command) wire.Result {
			built, _ := c.build(cmd, false) // it has no keys
			return c.result(node.Do(c.sharedContext(ctx), built))
		})
	}
	return out, nil
}

// build builds a command. One that rueidis calls blocking takes a connection of its pool.
func (c *client) build(cmd wire.Command, pooled bool) (_ rueidis.Completed, err error) {
	defer func() {
		if p := recover(); p != nil { // the builder of a cluster client panics at keys of different slots
			err = wire.Refusal(fmt.Sprint("CROSSSLOT ", p))
		}
	}()
	b := c.B().Arbitrary(cmd.Name)
	if cmd.Script != "" {
		b = b.Args(cmd.Script, strconv.Itoa(len(cmd.Keys)))
	}
	if b = b.Keys(cmd.Keys...).Args(cmd.Args...); pooled {
		return b.Blocking(), nil
	}
	return b.Build(), nil
}

func (c *client) result(r rueidis.RedisResult) wire.Result {
	value, err := r.ToAny()
	if errors.Is(err, rueidis.ErrClosing) && c.closed() {
		return wire.Result{Err: fmt.Errorf("the rueidis client was %w (%w): %w", driver.ErrClosed, err, driver.ErrInvalid)}
	}
	return wire.Result{Reply: wire.Reply{Value: value}, Err: classify(err)}
}

// closed reports whether ErrClosing means that the client was closed, and not only the connections to one server.
func (c *client) closed() bool {
	if c.Mode() == rueidis.ClientModeSentinel {
		return sentinelClosed(c.Client)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	for _, node := range c.Client.Nodes() {
		if !errors.Is(node.Do(ctx, node.B().Ping().Build()).Error(), rueidis.ErrClosing) {
			return false
		}
	}
	return true
}

// classify returns err as wire.Result describes it.
func classify(err error) error {
	if err == nil || rueidis.IsRedisNil(err) {
		return nil
	}
	if refusal, ok := rueidis.IsRedisErr(err); ok {
		return wire.Refusal(refusal.Error())
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" || errors.Is(err, rueidis.ErrNoSlot) {
		return wire.Unsent{Why: err}
	}
	return err
}

// slotOwners remembers which node has answered for which slot, since rueidis does not expose its slot table.
type slotOwners struct {
	mu    sync.Mutex
	slots []uint16 // sorted
	addrs []string
}

// guess returns the owner of the nearest slot that is known, or "". Nodes own ranges of slots.
func (o *slotOwners) guess(slot uint16) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	i, _ := slices.BinarySearch(o.slots, slot)
	if i == len(o.slots) || i > 0 && slot-o.slots[i-1] < o.slots[i]-slot {
		i--
	}
	if i < 0 {
		return ""
	}
	return o.addrs[i]
}

// learn records what the node at addr has answered for a slot.
func (o *slotOwners) learn(slot uint16, addr string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	refusal, refused := err.(wire.Refusal)
	i, found := slices.BinarySearch(o.slots, slot)
	switch {
	case err != nil && (!refused || strings.Contains(string(refusal), "READONLY")): // it may have failed over
		o.slots, o.addrs = nil, nil
	case err != nil:
	case found:
		o.addrs[i] = addr
	default:
		o.slots, o.addrs = slices.Insert(o.slots, i, slot), slices.Insert(o.addrs, i, addr)
	}
}
