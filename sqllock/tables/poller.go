package tables

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// poller signals the waiters of a driver when their row is free. One goroutine reads all names with one statement, soon
// after a change and less often while nothing happens. It runs while there are waiters.
type poller struct {
	driver *Driver
	wake   chan struct{}

	mu      sync.Mutex
	places  map[*place]string // the holder of the row at the last poll
	running bool
}

const (
	minPollInterval   = 2 * time.Millisecond
	maxPollInterval   = 100 * time.Millisecond
	errorPollInterval = time.Second // while the database does not respond
)

func (p *poller) add(w *place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.places[w]; !known {
		p.places[w] = ""
		task.Wake(p.wake)
	}
	if !p.running {
		p.running = p.driver.life.Go(p.work)
	}
}

// remove ends all signals to a place. None is in progress when it returns.
func (p *poller) remove(w *place) {
	p.mu.Lock()
	delete(p.places, w)
	p.mu.Unlock()
	w.notifier.Stop()
}

func (p *poller) work() {
	var outage driverkit.OutageTimer
	defer outage.Stop()
	for changed := time.Now(); p.driver.life.Err() == nil; {
		p.mu.Lock()
		places := slices.Collect(maps.Keys(p.places))
		p.running = len(places) > 0
		p.mu.Unlock()
		if len(places) == 0 {
			return
		}

		interval := min(max(time.Since(changed)/8, minPollInterval), maxPollInterval)
		for batch := range slices.Chunk(places, maxBatch) {
			poll := func(ctx context.Context, t *table) error { return p.pollBatch(ctx, t, batch) }
			if err := p.driver.do(p.driver.life, "wait for", 5*time.Second, poll); err != nil {
				interval = errorPollInterval
				outage.Start(p.wakeWaiters)
			} else {
				outage.Stop()
			}
		}

		select {
		case <-time.After(task.Jitter(interval)):
		case <-p.driver.life.Done():
		case <-p.wake: // A waiter was added, or a row has changed.
			changed = time.Now()
			task.Sleep(p.driver.life, minPollInterval)
		}
	}
}

// wakeWaiters makes all waiters try again, so that they learn of an outage.
func (p *poller) wakeWaiters() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for w := range p.places {
		w.notifier.Send(driver.Changed)
	}
}

// pollBatch reads the rows of some places, and signals those whose row is free.
func (p *poller) pollBatch(ctx context.Context, t *table, places []*place) error {
	keys := make([]string, len(places))
	for i, w := range places {
		keys[i] = p.driver.storedName(w.req.Name)
	}
	snap, err := p.driver.read(ctx, t, nil, keys...)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, w := range places {
		if l := snap.rows[keys[i]]; !l.heldAt(snap.now) {
			w.notifier.Send(driver.Changed)
		} else if was, waits := p.places[w]; waits && was != l.by {
			p.places[w] = l.by
			task.Wake(p.wake)
		}
	}
	return nil
}
