package zklock

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// maxCreationWatches limits the watches on missing nodes. Such a node may never be created, and its watch then stays
	// in the server and in the library until the session ends. Further missing nodes are polled.
	maxCreationWatches = 1024
	pollInterval       = time.Second
)

// errMustPoll says that a node is missing, and that the server will not report its creation.
var errMustPoll = fmt.Errorf("%w, and is not watched", zk.ErrNoNode)

// watches shares each watch among its subscribers. The library cannot remove a watch, so one without subscribers is
// kept for the next.
type watches struct {
	d             *Driver
	forwardEvents bool // the connection does not report to Driver.onEvent, so each watch's channel has to be read

	mu      sync.Mutex
	set     map[target]*watch
	missing map[string]bool // the paths that count towards maxCreationWatches
}

type watch struct {
	registered  bool // the server has it
	polled      bool // watches.poll runs for it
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
	switch {
	case errors.Is(err, errMustPoll):
		if !w.polled {
			w.polled = true
			ws.d.tasks.Go(func() { ws.poll(t, w) })
		}
	case err == nil, t.children && missing:
		w.registered = true // if it has fired already, it is no longer in the map
	case !w.registered && ws.set[t] == w:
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
		if !ws.addMissing(t.path) {
			return c, errMustPoll
		}
		var exists bool
		exists, _, events, err = conn.ExistsW(t.path)
		if err == nil && !exists {
			return c, zk.ErrNoNode
		}
		ws.removeMissing(t.path)
		if err != nil {
			return c, err
		}
	}
}

// addMissing counts a watch on a missing node. It returns false if there are too many.
func (ws *watches) addMissing(path string) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if len(ws.missing) < maxCreationWatches {
		ws.missing[path] = true
	}
	return ws.missing[path]
}

func (ws *watches) removeMissing(path string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(ws.missing, path)
}

// poll fires w when its node exists or cannot be read. It ends earlier if w has no subscribers.
func (ws *watches) poll(t target, w *watch) {
	for task.Sleep(ws.d.tasks, task.Jitter(pollInterval)) && ws.keepPolling(t, w) {
		c, err := ws.d.read(ws.d.tasks, t)
		if err != nil || c.stat != nil {
			ws.fire(t)
			return
		}
	}
}

// keepPolling reports whether anybody waits for w, and forgets it otherwise.
func (ws *watches) keepPolling(t target, w *watch) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.set[t] == w && len(w.subscribers) == 0 {
		delete(ws.set, t)
	}
	return ws.set[t] == w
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
	ws.removeMissing(ev.Path)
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
//
// A session watches at most 1024 names that have no directory. It polls for the first contender of further ones about
// once a second.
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
