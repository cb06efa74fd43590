// Package listeners knows which listeners use a pool, because several drivers may share one. It limits their number, and
// lets a call of any of those drivers make them yield: return their connections to the pool.
//
// A pool is identified by its *sql.DB or *pgxpool.Pool.
package listeners

import (
	"context"
	"slices"
	"sync"
	"time"
)

// ConnsEach is how many connections a pool must allow for each of its listeners.
const ConnsEach = 3

const (
	// The bounds of [MaxDelay]. Shorter waits are usual on a pool that is merely busy.
	shortestDelay, longestDelay = 100 * time.Millisecond, time.Second

	// checkInterval is how often [YieldIf] checks a call.
	checkInterval = 25 * time.Millisecond
)

type listener struct{ yield func() }

var (
	mu     sync.Mutex
	byPool = make(map[any][]*listener)
)

// Add counts one more listener, if a pool with this limit (0: none) has room for it. yield must not block. It may be
// called repeatedly, and also just after remove.
func Add(pool any, limit int, yield func()) (remove func(), ok bool) {
	mu.Lock()
	defer mu.Unlock()
	if limit > 0 && (len(byPool[pool])+1)*ConnsEach > limit {
		return nil, false
	}

	added := &listener{yield}
	byPool[pool] = append(byPool[pool], added)
	return func() { added.removeFrom(pool) }, true
}

func (l *listener) removeFrom(pool any) {
	mu.Lock()
	defer mu.Unlock()
	byPool[pool] = slices.DeleteFunc(byPool[pool], func(other *listener) bool { return other == l })
	if len(byPool[pool]) == 0 {
		delete(byPool, pool)
	}
}

func listenersOf(pool any) []*listener {
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(byPool[pool])
}

// MaxDelay returns for how long listeners may keep a connection from a call. That is no more than the time that the call
// has left now, so it shrinks during the wait. For a call that began with 500 ms, the wait reaches it after 250 ms.
func MaxDelay(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return longestDelay
	}
	return min(max(time.Until(deadline), shortestDelay), longestDelay)
}

// Yield makes the listeners of a pool yield. It does not block.
func Yield(pool any) {
	for _, l := range listenersOf(pool) {
		l.yield()
	}
}

// YieldIf makes the listeners of a pool yield whenever isStarved returns true for a call that waits for a connection.
// The caller must call stop once, when that wait has ended. A short wait needs no goroutine.
func YieldIf(pool any, isStarved func(waited time.Duration) bool) (stop func()) {
	began, stopped := time.Now(), make(chan struct{})
	timer := time.AfterFunc(checkInterval, func() {
		for {
			if len(listenersOf(pool)) > 0 && isStarved(time.Since(began)) {
				Yield(pool)
			}

			select {
			case <-time.After(checkInterval):
			case <-stopped:
				return
			}
		}
	})

	return func() {
		running := !timer.Stop()
		if running {
			stopped <- struct{}{}
		}
	}
}
