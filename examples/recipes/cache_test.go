package recipes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// memoryStore is a Store that follows fake time.
type memoryStore struct {
	mu      sync.Mutex
	entry   Entry
	expires time.Time
}

func (s *memoryStore) Get(context.Context, string) (Entry, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entry, time.Now().Before(s.expires)
}

func (s *memoryStore) Add(_ context.Context, _ string, entry Entry, ttl time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.expires) {
		s.entry, s.expires = entry, time.Now().Add(ttl)
	}
}

// cacheFleet is four replicas with one store and one loader.
type cacheFleet struct {
	caches  []*Cache
	drivers []*memlock.Driver
	loads   atomic.Int32
}

// loader gets the number of its call, from 1.
type loader func(ctx context.Context, call int32) (string, error)

func newCacheFleet(t *testing.T, load loader) *cacheFleet {
	f, backend, store := &cacheFleet{}, memlock.New(), &memoryStore{}
	for range 4 {
		driver := backend.Share()
		locks := pawl.New(driver)
		t.Cleanup(func() { locks.Close() })
		f.drivers = append(f.drivers, driver)
		f.caches = append(f.caches, &Cache{Locks: locks, Store: store,
			Load: func(ctx context.Context, _ string) (string, error) { return load(ctx, f.loads.Add(1)) }})
	}
	return f
}

// crowd runs 100 concurrent calls on four replicas, and counts them by their value or error.
func crowd(call func(replica int) (string, error)) map[string]int {
	var mu sync.Mutex
	results := map[string]int{}
	var callers sync.WaitGroup
	for i := range 100 {
		callers.Go(func() {
			result, err := call(i % 4)
			if err != nil {
				result = err.Error()
			}
			mu.Lock()
			defer mu.Unlock()
			results[result]++
		})
	}
	callers.Wait()
	return results
}

// want checks the result of 100 callers, the loads so far, and the fake time that the callers take.
func (f *cacheFleet) want(t *testing.T, result string, loads int32, within time.Duration) {
	t.Helper()
	began := time.Now()
	got := crowd(func(replica int) (string, error) { return f.caches[replica].Get(t.Context(), "menu") })
	if !maps.Equal(got, map[string]int{result: 100}) || f.loads.Load() != loads || time.Since(began) > within {
		t.Errorf("got %v after %d loads and %v, want %q after %d loads, within %v", got, f.loads.Load(), time.Since(began),
			result, loads, within)
	}
}

func loadIn(d time.Duration) loader {
	return func(ctx context.Context, _ int32) (string, error) {
		time.Sleep(d)
		return "soup", ctx.Err()
	}
}

func TestCacheLoadsOnce(t *testing.T) {
	for _, d := range []time.Duration{100 * time.Millisecond, 4 * time.Second} { // The second is longer than Wait.
		synctest.Test(t, func(t *testing.T) {
			f := newCacheFleet(t, loadIn(d))
			f.want(t, "soup", 1, d+100*time.Millisecond)

			requests := f.drivers[0].Calls("Try")
			f.want(t, "soup", 1, 0)
			if f.drivers[0].Calls("Try") != requests {
				t.Error("a hit has requested the lock")
			}

			time.Sleep(10 * time.Minute)
			f.want(t, "soup", 2, d+100*time.Millisecond)
		})
	}
}

func TestCacheSharesAFailureAndRetriesSoon(t *testing.T) {
	for name, c := range map[string]struct {
		fail  func(ctx context.Context, endOfTest <-chan struct{}) error
		takes time.Duration
	}{
		"error": {fail: func(context.Context, <-chan struct{}) error { return errors.New("the database is down") }},
		"panic": {fail: func(context.Context, <-chan struct{}) error { panic("a bug") }},
		"hang":  {func(ctx context.Context, _ <-chan struct{}) error { <-ctx.Done(); return ctx.Err() }, 5 * time.Second},
		"hang that ignores its context": {
			func(_ context.Context, endOfTest <-chan struct{}) error { <-endOfTest; return nil }, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newCacheFleet(t, func(ctx context.Context, call int32) (string, error) {
					time.Sleep(100 * time.Millisecond)
					if call == 1 {
						return "", c.fail(ctx, t.Context().Done())
					}
					return "soup", nil
				})
				f.want(t, ErrLoad.Error(), 1, c.takes+200*time.Millisecond)
				f.want(t, ErrLoad.Error(), 1, 0)

				time.Sleep(time.Second)
				f.want(t, "soup", 2, 200*time.Millisecond)
			})
		})
	}
}

func TestCacheLoadOutlivesItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newCacheFleet(t, loadIn(time.Second))
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		began := time.Now()
		_, err := f.caches[0].Get(ctx, "menu")
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != 100*time.Millisecond {
			t.Errorf("got %v after %v, want the context's error at its deadline", err, time.Since(began))
		}
		f.want(t, "soup", 1, time.Second)
	})
}

func TestCacheLoadsOncePerReplicaInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newCacheFleet(t, loadIn(500*time.Millisecond))
		for _, driver := range f.drivers {
			driver.Break(errors.New("connection refused"))
		}
		f.want(t, "soup", 4, 1600*time.Millisecond)
		f.want(t, "soup", 4, 0)
	})
}

func TestCacheDoesNotTakeAMistakeForAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newCacheFleet(t, loadIn(0))
		f.drivers[0].Break(pawl.ErrDenied)
		if _, err := f.caches[0].Get(t.Context(), "menu"); !errors.Is(err, pawl.ErrDenied) || f.loads.Load() != 0 {
			t.Errorf("got %v after %d loads, want ErrDenied and no load", err, f.loads.Load())
		}
	})
}

// pausedStore is the store of a process that is paused just before it writes.
type pausedStore struct {
	Store
	pause func()
}

func (s pausedStore) Add(ctx context.Context, key string, entry Entry, ttl time.Duration) {
	s.pause()
	s.Store.Add(ctx, key, entry, ttl)
}

func TestCacheTakesOverFromAPausedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newCacheFleet(t, func(_ context.Context, call int32) (string, error) { return fmt.Sprint("version ", call), nil })
		paused := f.caches[0]
		f.caches[0] = f.caches[1]
		paused.Store = pausedStore{paused.Store, func() {
			f.drivers[0].Break(errors.New("paused")) // so that it renews nothing
			time.Sleep(time.Minute)
		}}
		go paused.Get(t.Context(), "menu")
		synctest.Wait()

		f.want(t, "version 2", 2, 11*time.Second)
		time.Sleep(2 * time.Minute)
		f.want(t, "version 2", 2, 0)
	})
}

func TestCacheOnRedis(t *testing.T) {
	server := redistest.Start(t)
	var loads atomic.Int32
	var caches []*Cache
	for range 4 {
		rdb := redis.NewClient(&redis.Options{Addr: server.Addr})
		defer rdb.Close()
		locks := pawl.New(goredis.New(rdb, nil))
		defer locks.Close()
		caches = append(caches, &Cache{Locks: locks, Store: RedisStore{rdb}, Load: func(context.Context, string) (string, error) {
			loads.Add(1)
			time.Sleep(100 * time.Millisecond)
			return "!", nil // like the text of a failure
		}})
	}
	got := crowd(func(replica int) (string, error) { return caches[replica].Get(t.Context(), "menu") })
	if got["!"] != 100 || loads.Load() != 1 {
		t.Errorf("got %v after %d loads, want the value after 1", got, loads.Load())
	}

	store := caches[0].Store
	for _, late := range []Entry{{Value: "older"}, {Failed: true}} {
		store.Add(t.Context(), "menu", late, time.Minute)
		if entry, _ := store.Get(t.Context(), "menu"); entry != (Entry{Value: "!"}) {
			t.Errorf("VIOLATION: a paused replica has replaced the value by %+v", entry)
		}
	}

	store.Add(t.Context(), "prices", Entry{Failed: true}, time.Minute)
	_, err := caches[1].Get(t.Context(), "prices")
	ttl := store.(RedisStore).Client.TTL(t.Context(), "value:prices").Val()
	if !errors.Is(err, ErrLoad) || ttl <= 0 {
		t.Errorf("after a failure: got %v and a TTL of %v, want ErrLoad and an expiry", err, ttl)
	}
}

// The locks and the cache are on one Redis. After it has lost its data, it grants no lock for a while.
func TestCacheLoadsWhileRedisIsDownAndAfterItsRestart(t *testing.T) {
	server := redistest.Start(t)
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr, MaxRetries: -1})
	defer rdb.Close()
	locks := pawl.New(goredis.New(rdb, nil))
	defer locks.Close()
	cache := &Cache{Locks: locks, Store: RedisStore{rdb}, Load: func(context.Context, string) (string, error) { return "soup", nil }}

	for i, event := range []func(){func() {}, server.Kill, server.Restart} {
		event()
		if got, err := cache.Get(t.Context(), fmt.Sprint("menu", i)); got != "soup" {
			t.Errorf("after event %d: got %q and %v, want the value", i, got, err)
		}
	}
}

// This is why the recipe does not use Once.
func TestOnceRepeatsAFailingLoaderForEachWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newCacheFleet(t, nil)
		began := time.Now()
		crowd(func(replica int) (string, error) {
			return pawl.Once(t.Context(), f.caches[replica].Locks, "menu", time.Minute, func(context.Context) (string, error) {
				f.loads.Add(1)
				time.Sleep(time.Second)
				return "", errors.New("the database is down")
			})
		})
		if f.loads.Load() != 100 || time.Since(began) < 100*time.Second {
			t.Errorf("%d loads in %v, want 100, one after another", f.loads.Load(), time.Since(began))
		}
	})
}
