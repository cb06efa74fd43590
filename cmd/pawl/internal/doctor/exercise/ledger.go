package exercise

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Leftover is something that may still be in the backend.
type Leftover struct {
	Name string
	What string        // Hold, Request or OnceResult
	TTL  time.Duration // after which it expires
}

// What a Leftover can be.
const (
	Hold       = "hold"
	Request    = "request" // a waiter, or a hold whose grant did not arrive
	OnceResult = "result"
)

// ledger records what the exercise may have in the backend.
type ledger struct {
	mu      sync.Mutex
	entries map[string]entry         // by hold ID
	results map[string]time.Duration // the windows, by name
	used    map[string]bool          // names
}

// entry is a request that has not ended.
type entry struct {
	attempt *attempt
	driver  driver.Driver
	place   driver.Place
	hold    driver.Hold
	granted bool
}

func (l *ledger) add(e entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.entries == nil {
		l.entries = map[string]entry{}
		l.results = map[string]time.Duration{}
		l.used = map[string]bool{}
	}
	l.entries[e.hold.ID] = e
	l.used[e.hold.Name] = true
}

// granted records a grant, which also shows that the name has no result any more.
func (l *ledger) granted(id string, token int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[id]
	e.granted = true
	e.hold.Token = token
	l.entries[id] = e
	delete(l.results, e.hold.Name)
}

func (l *ledger) remove(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.entries, id)
}

// keep records the result of a Once, which no request can remove.
func (l *ledger) keep(name string, window time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.results[name] = window
}

func (l *ledger) names() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.used))
}

func (l *ledger) open() []entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.entries))
}

// end releases the hold of e, or leaves its place.
func (l *ledger) end(ctx context.Context, e entry) error {
	var err error
	if e.granted {
		err = e.driver.Release(ctx, e.hold, driver.End{})
	} else {
		err = e.place.Leave(ctx)
	}
	if !isReleased(err) {
		return err
	}
	l.remove(e.hold.ID)
	return nil
}

func isReleased(err error) bool { return err == nil || errors.Is(err, driver.ErrNotHeld) }

const (
	cleanupTime     = 5 * time.Second
	cleanupRequests = 8 // at once
)

// cleanUp ends all entries, with retries, and returns what is left. No attempt may be running.
func (l *ledger) cleanUp(ctx context.Context) (left []Leftover) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTime)
	defer cancel()
	for {
		task.Each(l.open(), cleanupRequests, func(_ int, e entry) { l.end(ctx, e) })
		if len(l.open()) == 0 || !task.Sleep(ctx, retryPause) {
			break
		}
	}
	for _, e := range l.open() {
		what := Request
		if e.granted {
			what = Hold
		}
		left = append(left, Leftover{Name: e.hold.Name, What: what, TTL: e.hold.TTL})
	}
	for name, window := range l.results {
		left = append(left, Leftover{Name: name, What: OnceResult, TTL: window})
	}
	slices.SortFunc(left, func(a, b Leftover) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.What, b.What))
	})
	return slices.Compact(left)
}
