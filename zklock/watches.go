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

// watches has the watches that are set, each shared by all who want it: the library cannot take a watch back, so one
// that nobody wants any more is kept for the next who does.
type watches struct {
	d *Driver

	mu  sync.Mutex
	set map[source]*watch
}

type watch struct {
	live      bool // the server has it
	listeners map[*task.Notifier]struct{}
}

// listen reads s, and lets n hear of the next change behind what it read. To hear of more, n listens again.
func (ws *watches) listen(ctx context.Context, s source, n *task.Notifier) (content, error) {
	ws.mu.Lock()
	w := ws.set[s]
	if w == nil {
		w = &watch{listeners: map[*task.Notifier]struct{}{}}
		ws.set[s] = w
	}
	w.listeners[n] = struct{}{}
	fetch := ws.d.fetchAndWatch
	if w.live {
		fetch = ws.d.fetch
	}
	ws.mu.Unlock()

	c, err := read(ctx, func() (content, error) { return fetch(s) })
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if err == nil || s.children && errors.Is(err, zk.ErrNoNode) {
		w.live = true // if its event has come already, it is not in the map any more
	} else if !w.live && ws.set[s] == w {
		delete(w.listeners, n)
		if len(w.listeners) == 0 {
			delete(ws.set, s)
		}
	}
	return c, describe("watch", s.path, err)
}

// forget ends what n hears of s.
func (ws *watches) forget(s source, n *task.Notifier) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.set[s]; w != nil {
		delete(w.listeners, n)
	}
}

// changed ends the watches of a path, after an event there. Who was about to set one is told too.
func (ws *watches) changed(path string) {
	var over []*watch
	ws.mu.Lock()
	for _, s := range []source{{path, false}, {path, true}} {
		if w := ws.set[s]; w != nil {
			delete(ws.set, s)
			over = append(over, w)
		}
	}
	ws.mu.Unlock()
	for _, w := range over { // nobody finds it any more, so its listeners stay as they are
		for n := range w.listeners {
			n.Tell(driver.Changed)
		}
	}
}

// sessionOver ends all watches: what was seen may have gone with the session.
func (ws *watches) sessionOver() {
	ws.mu.Lock()
	all := maps.Clone(ws.set)
	ws.mu.Unlock()
	for s := range all {
		ws.changed(s.path)
	}
}

// Watch ticks when a contender of the name comes or goes.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	news, ticks := make(chan struct{}, 1), make(chan struct{}, 1)
	n := &task.Notifier{Notify: func(driver.Signal) { task.Wake(news) }}
	dir, leases := source{d.dir(name), true}, source{d.dir(name) + "/" + leasesDir, true}
	forget := func() {
		d.watches.forget(dir, n)
		d.watches.forget(leases, n)
	}
	listen := func() error {
		ctx, cancel := d.life.Bound(ctx, inspectLimit)
		defer cancel()
		c, err := d.watches.listen(ctx, dir, n)
		if err == nil && look(c.children).semaphore {
			_, err = d.watches.listen(ctx, leases, n)
		}
		if errors.Is(err, zk.ErrNoNode) {
			err = nil // it is told of its creation
		}
		return err
	}
	if err := listen(); err != nil {
		forget()
		return nil, err
	}
	d.tasks.Go(func() {
		defer close(ticks)
		defer forget()
		for {
			select {
			case <-news:
			case <-ctx.Done():
				return
			case <-d.life.Done():
				return
			}
			task.Wake(ticks)
			for listen() != nil {
				if !task.Sleep(ctx, time.Second) || d.life.Err() != nil {
					return
				}
			}
		}
	})
	return ticks, nil
}
