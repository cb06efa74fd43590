package exercise

import (
	"context"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	longDelay = time.Second            // a request or a pause of this process that takes so long is a delay
	slowError = 250 * time.Millisecond // an error that takes so long may be a timeout, whatever it says
	tick      = 100 * time.Millisecond
)

// delays records when the machine or the server was last seen to be slow.
type delays struct {
	mu       sync.Mutex
	last     driver.Instant
	lastTick driver.Instant
}

// watchMachine notices pauses of this process until stop is called.
func (d *delays) watchMachine() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	d.lastTick = driver.Now()
	var wg sync.WaitGroup
	wg.Go(func() {
		for task.Sleep(ctx, tick) {
			d.tick()
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (d *delays) tick() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := driver.Now()
	if now.Sub(d.lastTick) >= longDelay {
		d.last = now
	}
	d.lastTick = now
}

// observe records a request that has just ended with err.
func (d *delays) observe(sent driver.Instant, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := driver.Now()
	if took := now.Sub(sent); took >= longDelay || took >= slowError && !isResponse(err) {
		d.last = now
	}
}

// since reports whether a delay has ended after i.
func (d *delays) since(i driver.Instant) bool {
	d.tick() // After a pause, the caller may run before watchMachine does.
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last > i
}

// Rate is the most calls of the drivers in a second, apart from the final cleanup. A call can take several round trips.
const Rate = 100

// pace spaces calls evenly.
type pace struct {
	mu   sync.Mutex
	next driver.Instant
}

// wait blocks until the caller may make one call, or until ctx ends.
func (p *pace) wait(ctx context.Context) error {
	p.mu.Lock()
	slot := max(p.next, driver.Now())
	p.next = slot.Add(time.Second / Rate)
	p.mu.Unlock()
	task.Sleep(ctx, slot.Until())
	return context.Cause(ctx)
}
