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
	places  map[*place]string // who had the row at the last look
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
	if _, known := p.places[w]; !known {
		p.places[w] = ""
		task.Wake(p.kick)
	}
	p.running = p.running || p.d.life.Go(p.work)
}

// remove ends all reports to a place: none is under way when it returns.
func (p *poller) remove(w *place) {
	p.mu.Lock()
	delete(p.places, w)
	p.mu.Unlock()
	w.news.Stop()
}

func (p *poller) work() {
	for changed := time.Now(); p.d.life.Err() == nil; {
		p.mu.Lock()
		places := slices.Collect(maps.Keys(p.places))
		p.running = len(places) > 0
		p.mu.Unlock()
		if len(places) == 0 {
			return
		}
		pause := min(max(time.Since(changed)/8, pollLeast), pollMost)
		for some := range slices.Chunk(places, largestBatch) {
			look := func(ctx context.Context, t *table) error { return p.look(ctx, t, some) }
			if p.d.do(p.d.life, "wait for", 5*time.Second, look) != nil {
				pause = pollLong
			}
		}
		select {
		case <-time.After(task.Jitter(pause)):
		case <-p.d.life.Done():
		case <-p.kick: // somebody has come, or a row has changed
			changed = time.Now()
			task.Sleep(p.d.life, pollLeast)
		}
	}
}

// look reads the rows of some places, and tells those whose row is free.
func (p *poller) look(ctx context.Context, t *table, places []*place) error {
	keys := make([]string, len(places))
	for i, w := range places {
		keys[i] = p.d.stored(w.r.Name)
	}
	seen, err := p.d.read(ctx, t, keys...)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, w := range places {
		if l := seen.rows[keys[i]]; !l.heldAt(seen.now) {
			w.news.Tell(driver.Changed)
		} else if was, waits := p.places[w]; waits && was != l.by {
			p.places[w] = l.by
			task.Wake(p.kick)
		}
	}
	return nil
}
