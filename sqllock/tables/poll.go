package tables

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// poller tells the waiting places of a driver when their row is free. Nothing in such a table tells of a change, so it
// looks: one goroutine, with one statement for all names, soon after a change and ever less often while nothing
// happens. It lives while somebody waits.
type poller struct {
	d    *Driver
	kick chan struct{}

	mu      sync.Mutex
	places  map[*place]struct{}
	running bool
}

const (
	pollLeast = 2 * time.Millisecond
	pollMost  = 100 * time.Millisecond
	pollLong  = time.Second // while the database does not answer
)

func (p *poller) add(w *place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.places == nil {
		p.places = make(map[*place]struct{})
	}
	_, known := p.places[w]
	p.places[w] = struct{}{}
	if !p.running {
		p.running = p.d.life.Go(p.work)
	}
	if !known {
		task.Wake(p.kick)
	}
}

// remove ends all reports to a place: none is under way when it returns.
func (p *poller) remove(w *place) {
	p.mu.Lock()
	delete(p.places, w)
	p.mu.Unlock()
	w.news.Stop()
}

// waiting are the places by the key of their row. Without any the goroutine ends.
func (p *poller) waiting() map[string][]*place {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make(map[string][]*place)
	for w := range p.places {
		key := p.d.stored(w.r.Name)
		out[key] = append(out[key], w)
	}
	p.running = len(out) > 0 && p.d.life.Err() == nil
	return out
}

func (p *poller) work() {
	changed := time.Now()
	saw := make(map[string]string)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-p.kick: // somebody has come: the names that are wanted are those that change
			changed = time.Now()
		case <-p.d.life.Done():
		}
		places := p.waiting()
		if len(places) == 0 || p.d.life.Err() != nil {
			return
		}
		pause := pollLong
		if any, err := p.look(places, saw); err == nil {
			now := time.Now()
			if any {
				changed = now
			}
			pause = min(max(now.Sub(changed)/8, pollLeast), pollMost)
		}
		timer.Reset(task.Jitter(pause))
	}
}

// look reads all rows that are waited for, and reports whether any has changed.
func (p *poller) look(places map[string][]*place, saw map[string]string) (changed bool, err error) {
	maps.DeleteFunc(saw, func(key, _ string) bool { return places[key] == nil })
	for some := range slices.Chunk(slices.Collect(maps.Keys(places)), largestBatch) {
		var seen *sight
		err := p.d.do(p.d.life, "wait for", 5*time.Second, func(ctx context.Context, t *table) (err error) {
			seen, err = p.d.read(ctx, t, some...)
			return err
		})
		if err != nil {
			return false, err
		}
		for _, key := range some {
			l, state := seen.rows[key], ""
			if l.heldAt(seen.now) {
				state = l.by
			} else {
				for _, w := range places[key] {
					w.news.Tell(driver.Changed)
				}
			}
			if was, ok := saw[key]; !ok || was != state {
				saw[key], changed = state, true
			}
		}
	}
	return changed, nil
}
