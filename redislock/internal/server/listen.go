package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// listener is one call of Listen.
type listener struct{ hear func(message string) }

// subscriber is the one connection that listens. It exists as soon as somebody does, and is made again when it is lost.
type subscriber struct {
	s    *Server
	log  *slog.Logger
	kick chan struct{} // capacity 1: there is a new one in subs

	mu      sync.Mutex
	started bool
	subs    map[string]*sub
	deaf    error         // why there are no messages
	deafs   chan struct{} // closed while deaf is set
	never   bool          // by Options.NoMessages
	warned  bool
}

// sub is one channel, wanted or subscribed to.
type sub struct {
	channel string
	users   map[*listener]struct{}
	on      chan struct{} // closed when the server has confirmed it
	sent    bool          // asked for on the present connection
	idle    time.Time     // when a user last left

	sharded chan struct{} // nil: needs none; closed when the server has confirmed the sharded one too, or has none
	end     func()
}

const (
	linger      = time.Second            // an unused subscription is kept for the next who waits for the name
	subscribing = 500 * time.Millisecond // how long Await waits
	barred      = 10 * time.Second       // before a server that refused to let us subscribe is asked again

	// A firewall that forgot the connection does not close it, nor does a server that hangs. The limit for an answer is
	// long, since a place that is called between two connections loses its turn.
	heartbeat, listenLimit = 2 * time.Second, 5 * time.Second
)

func newSubscriber(s *Server, o Options) *subscriber {
	n := &subscriber{s: s, log: cmp.Or(o.Logger, slog.Default()), kick: make(chan struct{}, 1),
		subs: map[string]*sub{}, deafs: make(chan struct{})}
	if o.NoMessages || o.Bad != nil {
		n.never, n.deaf = true, cmp.Or(o.Bad, errors.New("it is set in Options"))
		close(n.deafs)
	}
	return n
}

// Listen calls hear for each message on these channels, until end is called; with sharded, for the sharded messages of
// a cluster too. It does not block: see Await. Each time that the server confirms a channel, hear gets "": what was
// published before was missed. hear runs in the goroutine that reads the connection, so it must not block.
func (s *Server) Listen(hear func(message string), sharded bool, channels ...string) (end func()) {
	n, l := s.subscriber, &listener{hear}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.never || s.Life.Err() != nil {
		return func() {}
	}
	for _, c := range channels {
		x := n.subs[c]
		if x == nil {
			x = &sub{channel: c, users: map[*listener]struct{}{}, on: make(chan struct{})}
			n.subs[c] = x
			task.Wake(n.kick)
		}
		if sharded && s.Cluster && x.sharded == nil {
			n.shard(x)
		}
		x.users[l] = struct{}{}
	}
	n.started = n.started || s.Life.Go(n.listen)
	return func() { n.remove(l, channels) }
}

func (n *subscriber) remove(l *listener, channels []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range channels {
		if x := n.subs[c]; x != nil {
			delete(x.users, l)
			x.idle = time.Now()
		}
	}
}

// Live reports whether the server has confirmed all of these channels.
func (s *Server) Live(channels ...string) bool {
	on, _ := s.subscriber.unconfirmed(channels)
	return on == nil
}

// unconfirmed returns what is closed when the server confirms the first of these channels that it has not confirmed
// yet, or nil; and what is closed while there are no messages.
func (n *subscriber) unconfirmed(channels []string) (on, deaf chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range channels {
		switch x := n.subs[c]; {
		case x == nil:
			return make(chan struct{}), n.deafs
		case !isClosed(x.on):
			return x.on, n.deafs
		case x.sharded != nil && !isClosed(x.sharded):
			return x.sharded, n.deafs
		}
	}
	return nil, nil
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Await waits until the server has confirmed these channels, to which somebody listens. It returns false if that takes
// half a second, is not allowed, or ctx ends.
func (s *Server) Await(ctx context.Context, channels ...string) bool {
	ctx, cancel := s.Life.Bound(ctx, subscribing)
	defer cancel()
	for on, deaf := s.subscriber.unconfirmed(channels); on != nil; on, deaf = s.subscriber.unconfirmed(channels) {
		select {
		case <-on:
		case <-deaf:
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// Deaf says why there are no messages: the server, or a proxy in between, does not let us subscribe or publish. nil:
// there are.
func (s *Server) Deaf() error {
	s.subscriber.mu.Lock()
	defer s.subscriber.mu.Unlock()
	return s.subscriber.deaf
}

// deafen notes why there are no messages, or with nil that there are.
func (n *subscriber) deafen(why error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if (why == nil) == (n.deaf == nil) {
		return
	}
	if n.deaf = why; why == nil {
		n.deafs = make(chan struct{})
		return
	}
	close(n.deafs)
	if !n.warned {
		n.warned = true
		n.log.Warn("redislock: the server does not let waiters be called; they look now and then, which is slower. "+
			"Allow it: ACL SETUSER … &redisson_* &pawl:* +subscribe +unsubscribe +publish +ping", "err", why)
	}
}

// listen is the goroutine that keeps the connection.
func (n *subscriber) listen() {
	const least = 20 * time.Millisecond
	for pause := time.Duration(0); task.Sleep(n.s.Life, task.Jitter(pause)); {
		switch err := n.connection(); {
		case err == nil:
			pause = least
		case denied(err):
			n.deafen(err)
			pause = barred
		default:
			pause = min(max(2*pause, least), 2*time.Second)
		}
	}
}

// connection makes one connection and serves it until it is lost. It returns nil if it was of any use.
func (n *subscriber) connection() error {
	conn := n.s.redis.Listen(wire.Listener{On: n.confirm, Message: n.message})
	defer conn.Close()
	n.mu.Lock()
	for _, x := range n.subs {
		if x.sent = false; isClosed(x.on) {
			x.on = make(chan struct{})
		}
	}
	n.mu.Unlock()
	ticks, beat := time.Tick(heartbeat), false
	for useful := false; ; useful = true {
		err := n.settle(conn, beat)
		if errors.Is(err, context.DeadlineExceeded) { // the next connection may come from the library's pool
			n.s.sweep()
		}
		switch beat = false; {
		case err != nil && useful:
			return nil
		case err != nil:
			return err
		case !useful:
			n.s.Life.Go(n.speak)
		}
		select {
		case <-n.kick:
		case <-ticks:
			beat = true
		case err := <-conn.Lost():
			if denied(err) {
				return err
			}
			return nil
		case <-n.s.Life.Done():
			return nil
		}
	}
}

// settle subscribes to what is wanted and not there, and ends what was idle for long. For a heartbeat it subscribes to
// a channel again: unlike PING that needs no further right, and no library sends it by another connection.
func (n *subscriber) settle(conn wire.Subscription, beat bool) (err error) {
	var add, drop []string
	n.mu.Lock()
	for c, x := range n.subs {
		switch {
		case len(x.users) == 0 && time.Since(x.idle) >= linger:
			delete(n.subs, c)
			if x.end != nil {
				x.end()
			}
			if x.sent {
				drop = append(drop, c)
			}
		case !x.sent, beat && add == nil:
			x.sent = true
			add = append(add, c)
		}
	}
	n.mu.Unlock()
	ctx, cancel := context.WithTimeout(n.s.Life, listenLimit)
	defer cancel()
	if len(drop) > 0 {
		err = conn.Unsubscribe(ctx, drop...)
	}
	for len(add) > 0 && err == nil {
		some := add[:min(len(add), 256)]
		add = add[len(some):]
		err = conn.Subscribe(ctx, some...)
	}
	return err
}

// speak finds out whether this user may publish, too: the scripts go on when they may not, and tell nobody.
func (n *subscriber) speak() {
	hello := Request{Limit: time.Second, Keys: []string{"pawl:hello"}, Args: []string{"PUBLISH", "hello"}}
	if _, err := n.s.Do(n.s.Life, hello); err == nil || denied(err) {
		n.deafen(err)
	}
}

// confirm runs in the goroutine that reads the connection.
func (n *subscriber) confirm(channel string) {
	n.mu.Lock()
	if x := n.subs[channel]; x != nil && x.sent && !isClosed(x.on) {
		close(x.on)
		defer n.message(channel, "") // without mu
	}
	n.mu.Unlock()
}

// message runs in the goroutine that reads the connection.
func (n *subscriber) message(channel, payload string) {
	var ls []*listener
	n.mu.Lock()
	if x := n.subs[channel]; x != nil {
		ls = slices.Collect(maps.Keys(x.users))
	}
	n.mu.Unlock()
	for _, l := range ls {
		l.hear(payload)
	}
}

// Watch is driver.Watcher. It ticks at each message on these channels, and once a second in any case, since an
// acquisition is told to nobody.
func (s *Server) Watch(ctx context.Context, sharded bool, channels ...string) (<-chan struct{}, error) {
	if err := s.Life.Ready(ctx); err != nil {
		return nil, err
	}
	news := make(chan struct{}, 1)
	end := s.Listen(func(string) { task.Wake(news) }, sharded, channels...)
	s.Await(ctx, channels...)
	ctx, stop := context.WithCancel(ctx)
	s.Life.Go(func() {
		defer end()
		for task.Sleep(ctx, time.Second) {
			task.Wake(news)
		}
	})
	return s.Life.Relay(ctx, news, stop)
}
