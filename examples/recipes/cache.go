package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pawl-lock/pawl"
)

// ErrLoad means that a value's load has failed within the last second. The process that ran it has logged the cause.
var ErrLoad = errors.New("the value could not be loaded")

// Entry is a value, or the note that its load has failed.
type Entry struct {
	Value  string
	Failed bool
}

// Store is a cache that all replicas share. Its calls need a timeout, and an error counts as a miss.
type Store interface {
	Get(ctx context.Context, key string) (entry Entry, found bool)
	Add(ctx context.Context, key string, entry Entry, ttl time.Duration) // only if the key is absent, as with SET NX
}

// Cache loads a missing value once for all replicas. Use one in each process.
type Cache struct {
	Locks *pawl.Client
	Store Store
	Load  func(ctx context.Context, key string) (string, error)

	rebuilds singleflight.Group
}

// Get returns the value of key, and loads it if necessary.
func (c *Cache) Get(ctx context.Context, key string) (string, error) {
	entry, found := c.Store.Get(ctx, key)
	if !found {
		rebuild := func() (any, error) { return c.rebuild(context.WithoutCancel(ctx), key) } // others wait for it too
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case result := <-c.rebuilds.DoChan(key, rebuild):
			if result.Err != nil {
				return "", result.Err
			}
			entry = result.Val.(Entry)
		}
	}
	if entry.Failed {
		return "", ErrLoad
	}
	return entry.Value, nil
}

func (c *Cache) rebuild(ctx context.Context, key string) (Entry, error) {
	mutex := c.Locks.With(pawl.Options{TTL: 10 * time.Second, Wait: time.Second}).Mutex("cache:" + key)
	lease, err := mutex.Lock(ctx)
	for errors.Is(err, pawl.ErrHeld) { // Wait is short so that an outage delays a load by only a second.
		lease, err = mutex.Lock(ctx)
	}
	switch {
	case err == nil:
		defer lease.Unlock()
	case errors.Is(err, pawl.ErrUnavailable):
		slog.Warn("loading without the lock", "key", key, "error", err)
	default:
		return Entry{}, err
	}

	if entry, found := c.Store.Get(ctx, key); found { // from the previous holder
		return entry, nil
	}
	value, err := c.load(ctx, key, 5*time.Second)
	entry, ttl := Entry{Value: value}, 10*time.Minute
	if err != nil {
		slog.Error("cannot load", "key", key, "error", err)
		entry, ttl = Entry{Failed: true}, time.Second // so that the waiters do not load one after another
	}
	c.Store.Add(ctx, key, entry, ttl)
	return entry, nil
}

// load calls Load, and returns an error if that panics. It returns after timeout even if Load ignores its context.
func (c *Cache) load(ctx context.Context, key string, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var value string
	done := make(chan error, 1)
	go func() {
		var err error
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
			}
			done <- err
		}()
		value, err = c.Load(ctx, key)
	}()

	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
