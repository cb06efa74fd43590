// Package lookalikes has uses of SET NX that are not locks. None is reported.
package lookalikes

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

var (
	rdb *redis.Client
	ctx context.Context
)

func work() error { return nil }

func fillCache(key string) { rdb.SetNX(ctx, key, "value", 0) }
func evict(key string)     { rdb.Del(ctx, key) }

func deduplicate(id string) error {
	if !rdb.SetNX(ctx, "seen:"+id, "locked", time.Hour).Val() {
		return nil
	}
	if err := work(); err != nil {
		rdb.Del(ctx, "seen:"+id) // allow a retry
		return err
	}
	return nil
}

func deduplicateDeferred(id string) (err error) {
	ok, err := rdb.SetNX(ctx, "a:"+id, 1, time.Hour).Result()
	if !ok {
		return err
	}
	defer func() {
		if err != nil {
			rdb.Del(ctx, "a:"+id)
		}
	}()
	defer func() {
		if err == nil {
			return
		}
		rdb.Del(ctx, "a:"+id)
	}()
	return work()
}

func deduplicateWithRollback(id string) error {
	if !rdb.SetNX(ctx, "b:"+id, 1, time.Hour).Val() {
		return nil
	}
	rollback := func() { rdb.Del(ctx, "b:"+id) }
	if work() != nil {
		rollback()
	}
	for range 3 {
		if work() == nil {
			return nil
		}
	}
	rdb.Del(ctx, "b:"+id)
	return errors.New("failed")
}

func rateLimit(user string) bool {
	lock := "rate:" + user
	ok := rdb.SetNX(ctx, lock, 1, 0).Val()
	rdb.Expire(ctx, lock, time.Minute)
	return ok
}

func claimTick(tick string) {
	if lockKey := "lock:" + tick; rdb.SetNX(ctx, lockKey, 1, time.Minute).Val() {
		work()
	}
}

func replaceStaleMark(id string) {
	if rdb.SetNX(ctx, "c:"+id, 1, time.Minute).Val() {
		return
	}
	rdb.Del(ctx, "c:"+id)
}

func ClaimMessage(id string) bool { return rdb.SetNX(ctx, "msg:"+id, 1, time.Hour).Val() }
func ReleaseMessage(id string)    { rdb.Del(ctx, "msg:"+id) }

func anotherKey(a, b string) {
	if rdb.SetNX(ctx, a, 1, time.Minute).Val() {
		defer rdb.Del(ctx, b)
	}
}

func deduplicateUntilConfirmed(id string, confirmed chan bool) {
	if !rdb.SetNX(ctx, "d:"+id, 1, time.Hour).Val() {
		return
	}
	select {
	case <-confirmed:
	case <-time.After(time.Second):
		rdb.Del(ctx, "d:"+id)
	}
}

func testConnection() error {
	rdb.SetNX(ctx, "ping", 1, time.Second)
	return rdb.Del(ctx, "ping").Err()
}

type Client struct{}

func (Client) SetNX(key string) bool { return rdb.SetNX(ctx, key, 1, 0).Val() }
func (Client) Unlock(key string)     { rdb.Del(ctx, key) }
