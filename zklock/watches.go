package zklock

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// watches shares each watch among its subscribers. The library cannot remove a watch, so one without subscribers is
// kept for the next.
type watches struct {
	d             *Driver
	forwardEvents bool // the connection does not report to Driver.onEvent, so each watch's channel has to be read

	mu  sync.Mutex
	set map[target]*watch
}

type watch struct {
	registered  bool // the server has it
	subscribers map[*task.Notifier]struct{}
}

// subscribe reads t like Driver.read, and notifies n once, of the next change. The creation of a missing node is
// reported only if t is its children.
func (ws *watches) subscribe(ctx context.Context, t target, n *task.Notifier) (content, error) {
	ws.mu.Lock()
	w := ws.set[t]
	if w == nil {
		w = &watch{subscribers: map[*task.Notifier]struct{}{}}
		ws.set[t] = w
	}
	w.subscribers[n] = struct{}{}
	fetch := ws.fetchAndWatch
	if w.registered {
		fetch = ws.d.fetch
	}
	ws.mu.Unlock()

	c, err := callIdempotent(ctx, func() (content, error) { return fetch(t) })
	missing := errors.Is(err, zk.ErrNoNode)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if err == nil || t.children && missing {
		w.registered = true // if it has fired already, it is no longer in the map
	} else if !w.registered && ws.set[t] == w {
		delete(w.subscribers, n)
		if len(w.subscribers) == 0 {
			delete(ws.set, t)
		}
	}
	if missing {
		return content{}, nil
	}
	return c, describe("watch", t.path, err)
}

// fetchAndWatch is Driver.fetch that also sets a watch.
func (ws *watches) fetchAndWatch(t target) (c content, err error) {
	conn := ws.d.conn
	var events <-chan zk.Event
	defer func() { ws.forward(events) }()
	if !t.children {
		c.data, c.stat, events, err = conn.GetW(t.path)
		return c, err
	}
	for {
		c.children, c.stat, events, err = conn.ChildrenW(t.path)
		if !errors.Is(err, zk.ErrNoNode) {
			return c, err
		}
		var exists bool
		if exists, _, events, err = conn.ExistsW(t.path); err != nil {
			return c, err
		} else if !exists {
			return c, zk.ErrNoNode
		}
	}
}

func (ws *watches) forward(events <-chan zk.Event) {
	if !ws.forwardEvents || events == nil {
		return
	}
	ws.d.tasks.Go(func() {
		select {
		case ev := <-events:
			ws.onEvent(ev)
		case <-ws.d.tasks.Done():
		}
	})
}

// isSubscribed reports whether n has a subscription to t that has not fired yet.
func (ws *watches) isSubscribed(t target, n *task.Notifier) (ok bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.set[t]; w != nil {
		_, ok = w.subscribers[n]
	}
	return ok
}

func (ws *watches) unsubscribe(t target, n *task.Notifier) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.set[t]; w != nil {
		delete(w.subscribers, n)
	}
}

// onEvent fires the watches that an event has ended. The server and the library keep the others, so setting those again
// would add a channel in the library each time.
func (ws *watches) onEvent(ev zk.Event) {
	data, children := target{ev.Path, false}, target{ev.Path, true}
	switch ev.Type {
	case zk.EventNodeChildrenChanged:
		ws.fire(children)
	case zk.EventNodeDataChanged:
		ws.fire(data)
	default:
		ws.fire(data, children)
	}
}

// fire removes watches and notifies their subscribers, including those whose request is in flight.
func (ws *watches) fire(targets ...target) {
	var fired []*watch
	ws.mu.Lock()
	for _, t := range targets {
		if w := ws.set[t]; w != nil {
			delete(ws.set, t)
			fired = append(fired, w)
		}
	}
	ws.mu.Unlock()
	for _, w := range fired { // it is out of the map, so its subscribers no longer change
		for n := range w.subscribers {
			n.Send(driver.Changed)
		}
	}
}

// fireAll fires all watches, which end with their session.
func (ws *watches) fireAll() {
	ws.mu.Lock()
	all := maps.Clone(ws.set)
	ws.mu.Unlock()
	for t := range all {
		ws.fire(t)
	}
}

// Watch returns a channel that ticks when a contender for the name arrives or leaves. It is closed when ctx ends.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if err := d.life.Ready(ctx); err != nil {
		return nil, err
	}
	fired, ticks := make(chan struct{}, 1), make(chan struct{}, 1)
	n := &task.Notifier{Notify: func(driver.Signal) { task.Wake(fired) }}
	dir, leases := target{d.dir(name), true}, target{d.dir(name) + "/" + leasesDir, true}
	unsubscribe := func() {
		d.watches.unsubscribe(dir, n)
		d.watches.unsubscribe(leases, n)
	}
	subscribe := func() error {
		ctx, cancel := d.life.WithTimeout(ctx, inspectTimeout)
		defer cancel()
		c, err := d.watches.subscribe(ctx, dir, n)
		if err == nil && parseListing(c.children).hasSemaphore {
			_, err = d.watches.subscribe(ctx, leases, n)
		}
		return err
	}
	if err := subscribe(); err != nil {
		unsubscribe()
		return nil, err
	}
	d.tasks.Go(func() {
		defer close(ticks)
		defer unsubscribe()
		for {
			select {
			case <-fired:
			case <-ctx.Done():
				return
			case <-d.life.Done():
				return
			}
			task.Wake(ticks)
			for subscribe() != nil {
				if !task.Sleep(ctx, time.Second) || d.life.Err() != nil {
					return
				}
			}
		}
	})
	return ticks, nil
}
