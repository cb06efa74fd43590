// Package pairs has locks that one function acquires and another releases.
package pairs

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

var (
	rdb *redis.Client
	ctx context.Context
)

const compareAndDelete = `if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end`

type Mutex struct{ key, value string }

func Obtain(name string) *Mutex {
	key := "m:" + name
	if !rdb.SetNX(ctx, key, "v", time.Minute).Val() {
		return nil
	}
	return &Mutex{key: key, value: "v"}
}

func (m *Mutex) Refresh() { rdb.PExpire(ctx, m.key, time.Minute) } // want `plain-expire`

func (m *Mutex) Unlock() {
	if rdb.Get(ctx, m.key).Val() != m.value {
		return
	}
	rdb.Del(ctx, m.key) // want `get-del`
}

type Store struct{}

func roomKey(room string) string { return "room:" + room }

func (Store) LockRoom(room string) bool { return rdb.SetNX(ctx, roomKey(room), 1, time.Minute).Val() }
func (Store) UnlockRoom(name string)    { rdb.Del(ctx, roomKey(name)) } // want `plain-del`

// Delete and ReleaseSeat take any key, as TryLock does, but are not its counterparts.
func (Store) TryLock(key string) bool { return rdb.SetNX(ctx, key, "v", time.Minute).Val() }
func (Store) Delete(key string)       { rdb.Del(ctx, key) }
func (Store) ReleaseSeat(key string)  { rdb.Del(ctx, key) }
func (Store) ForceUnlock(key string)  { rdb.Del(ctx, key) }

type Locker struct{}

func (Locker) Lock(key string) bool { return rdb.SetNX(ctx, key, "v", time.Minute).Val() }
func (Locker) Unlock(key string)    { rdb.Eval(ctx, compareAndDelete, []string{key}, "v") }
func (Locker) Release(key string)   { rdb.Del(ctx, key) } // deliberate, beside the one that compares

var acquireScript = redis.NewScript(`return redis.call("SET", KEYS[1], ARGV[1], "NX", "PX", 1000)`)

func acquireJobLock(id string) error {
	return acquireScript.Run(ctx, rdb, []string{"job:" + id}, 1).Err()
}
func releaseJobLock(id string) { rdb.Del(ctx, "job:"+id) } // want `plain-del`

func release(key string) { rdb.Del(ctx, key) } // want `plain-del`

func throughAHelper() {
	if rdb.SetNX(ctx, "sync", 1, time.Minute).Val() {
		defer release("sync")
	}
}

type Cache struct{}

func (Cache) Delete(keys ...string) { rdb.Del(ctx, keys...) }
func (Cache) Lock(key string) bool  { return rdb.SetNX(ctx, key, 1, time.Minute).Val() }
func (c Cache) Unlock(key string)   { c.Delete(key) } // want `plain-del`

func lockUser(id string) bool { return rdb.SetNX(ctx, "user:"+id, 1, time.Minute).Val() }

func unlockUser(id, value string) {
	if value == "" {
		rdb.Del(ctx, "user:"+id) // want `plain-del`
		return
	}
	rdb.Eval(ctx, compareAndDelete, []string{"user:" + id}, value)
}

func (m *Mutex) touch() { rdb.Expire(ctx, m.key, time.Minute) } // want `plain-expire`

// Expire takes any key, so it is not known to renew the lock.
func (Locker) Expire(key string) { rdb.Expire(ctx, key, time.Minute) }
