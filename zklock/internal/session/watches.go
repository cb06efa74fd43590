package session

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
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
	session *Session

	mu      sync.Mutex
	set     map[Target]*watch
	missing map[string]bool // the paths that count towards maxCreationWatches
}

type watch struct {
	registered  bool // the server has it
	polled      bool // watches.poll runs for it
	subscribers map[*driverkit.Notifier]struct{}
}

// Subscribe reads t like [Session.Read], and notifies n once, of the next change. The creation of a missing node is
// reported only if t is its children.
func (s *Session) Subscribe(ctx context.Context, t Target, n *driverkit.Notifier) (Content, error) {
	ws := &s.watches
	ws.mu.Lock()
	w := ws.set[t]
	if w == nil {
		w = &watch{subscribers: map[*driverkit.Notifier]struct{}{}}
		ws.set[t] = w
	}
	w.subscribers[n] = struct{}{}
	fetch := ws.fetchAndWatch
	if w.registered {
		fetch = ws.session.fetch
	}
	ws.mu.Unlock()

	c, err := callIdempotent(ctx, func() (Content, error) { return fetch(t) })
	missing := errors.Is(err, zk.ErrNoNode)

	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	case errors.Is(err, errMustPoll):
		if !w.polled {
			w.polled = true
			ws.session.life.Go(func() { ws.poll(t, w) })
		}
	case err == nil, t.children && missing:
		w.registered = true // If it has fired meanwhile, it is no longer in the map, and this has no effect.
	case !w.registered && ws.set[t] == w:
		delete(w.subscribers, n)
		if len(w.subscribers) == 0 {
			delete(ws.set, t)
		}
	}

	if missing {
		return Content{}, nil
	}
	return c, Describe("watch", t.Path, err)
}

// fetchAndWatch is Session.fetch that also sets a watch. Its event arrives at onEvent, so the channels are not read.
func (ws *watches) fetchAndWatch(t Target) (c Content, err error) {
	conn := ws.session.conn
	if !t.children {
		c.Data, c.Stat, _, err = conn.GetW(t.Path)
		return c, err
	}

	for {
		c.Children, c.Stat, _, err = conn.ChildrenW(t.Path)
		if !errors.Is(err, zk.ErrNoNode) {
			return c, err
		}

		if !ws.addMissing(t.Path) {
			return c, errMustPoll
		}
		var exists bool
		exists, _, _, err = conn.ExistsW(t.Path)
		if err == nil && !exists {
			return c, zk.ErrNoNode
		}
		ws.removeMissing(t.Path)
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
func (ws *watches) poll(t Target, w *watch) {
	for task.Sleep(ws.session.life, task.Jitter(pollInterval)) && ws.keepPolling(t, w) {
		c, err := ws.session.Read(ws.session.life, t)
		if err != nil || c.Exists() {
			ws.fire(t)
			return
		}
	}
}

// keepPolling reports whether anybody waits for w, and forgets it otherwise.
func (ws *watches) keepPolling(t Target, w *watch) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.set[t] == w && len(w.subscribers) == 0 {
		delete(ws.set, t)
	}
	return ws.set[t] == w
}

// IsSubscribed reports whether n has a subscription to t that has not fired yet.
func (s *Session) IsSubscribed(t Target, n *driverkit.Notifier) (ok bool) {
	ws := &s.watches
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.set[t]; w != nil {
		_, ok = w.subscribers[n]
	}
	return ok
}

// Unsubscribe ends n's subscription to t, if it has one.
func (s *Session) Unsubscribe(t Target, n *driverkit.Notifier) {
	ws := &s.watches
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
	data, children := DataOf(ev.Path), ChildrenOf(ev.Path)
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
func (ws *watches) fire(targets ...Target) {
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

// fireAll fires all watches: they have ended with their session, or cannot report anything in an outage.
func (ws *watches) fireAll() {
	ws.mu.Lock()
	all := maps.Clone(ws.set)
	ws.mu.Unlock()
	for t := range all {
		ws.fire(t)
	}
}
