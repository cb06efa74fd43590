// Package lookalikes has uses of SET NX that are not locks. None is reported.
package lookalikes

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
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

// De-duplication whose success leaves early, so that the key is deleted only after a failure.

var errGaveUp = errors.New("gave up")

func returnsOnSuccess(id string) error {
	if !rdb.SetNX(ctx, "lock:mail:"+id, 1, time.Hour).Val() {
		return nil
	}
	err := work()
	if err == nil {
		return nil
	}
	rdb.Del(ctx, "lock:mail:"+id)
	return err
}

func retriesUntilSuccess(id string) error {
	if !rdb.SetNX(ctx, "lock:refund:"+id, 1, time.Hour).Val() {
		return nil
	}
	for range 3 {
		if work() == nil {
			return nil
		}
	}
	rdb.Del(ctx, "lock:refund:"+id)
	return errGaveUp
}

func continuesOnSuccess(ids []string, send func() bool) {
	for _, id := range ids {
		if !rdb.SetNX(ctx, "f:"+id, 1, time.Hour).Val() {
			continue
		}
		if send() {
			continue
		}
		rdb.Del(ctx, "f:"+id)
	}
}

func deletesTheFailed(keys []string) {
	var failed []string
	for _, key := range keys {
		if rdb.SetNX(ctx, key, 1, time.Hour).Val() && work() != nil {
			failed = append(failed, key)
		}
	}
	defer rdb.Del(ctx, failed...)
}

func deletesTheFailedLater(keys []string) {
	var failed []string
	for _, key := range keys {
		if !rdb.SetNX(ctx, key, 1, time.Hour).Val() {
			continue
		}
		if work() == nil {
			continue
		}
		failed = append(failed, key)
	}
	rdb.Del(ctx, failed...)
}

// A lockout has no holder.
func LockAccount(user string) error   { return rdb.SetNX(ctx, "barred:"+user, 1, time.Hour).Err() }
func UnlockAccount(user string) error { return rdb.Del(ctx, "barred:"+user).Err() }

func scratchValue(id string, data []byte) error {
	if err := rdb.SetNX(ctx, "scratch:"+id, data, time.Hour).Err(); err != nil {
		return err
	}
	defer rdb.Del(ctx, "scratch:"+id)
	return work()
}

func randomKey(data []byte) error {
	id := rand.Text()
	key := "upload:" + id
	rdb.SetNX(ctx, key, data, time.Hour)
	defer rdb.Del(ctx, key)
	return work()
}

type table struct {
	mu   sync.Mutex
	keys map[string]bool
}

func (t *table) has(key string) bool { return t.keys[key] }
func (t *table) Delete(key string)   { delete(t.keys, key) }

func (t *table) SetNX(key string, _ time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	had := t.has(key)
	t.keys[key] = true
	return !had
}

type set interface {
	SetIfAbsent(key string) bool
	Delete(key string)
}

func inMemory(t *table, s set, node string) {
	if t.SetNX(node, time.Minute) {
		defer t.Delete(node)
	}
	if s.SetIfAbsent(node) {
		defer s.Delete(node)
	}
}

func slideSession(id, token string) {
	if rdb.Get(ctx, "session:"+id).Val() == token {
		rdb.Expire(ctx, "session:"+id, time.Hour)
	}
}

func countInAPipeline(user string) {
	pipe := rdb.TxPipeline()
	pipe.SetNX(ctx, "hits:"+user, 0, 0)
	pipe.Expire(ctx, "hits:"+user, time.Minute)
	pipe.Exec(ctx)
}
