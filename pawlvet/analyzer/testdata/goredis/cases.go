// Package goredis has locks that are acquired and released in one function.
package goredis

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

var (
	rdb     redis.UniversalClient
	ctx     context.Context
	errBusy = errors.New("busy")
	release = redis.NewScript(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end`)
)

func work() error { return nil }

func deferredDel(id string) error {
	key := fmt.Sprintf("order:%s", id)
	if ok, err := rdb.SetNX(ctx, key, 1, time.Minute).Result(); err != nil || !ok {
		return errBusy
	}
	defer rdb.Del(ctx, key) // want `plain-del: if the lock has expired.*Lua script \(https://.*pitfalls.md#5-`
	return work()
}

func delAfterWork() {
	if rdb.SetNX(ctx, "a", 1, time.Minute).Val() {
		work()
		rdb.Unlink(ctx, "a") // want `plain-del`
	}
}

func returnedRelease(key string) (func(), error) {
	for {
		ok, err := rdb.SetNX(ctx, key, 1, time.Minute).Result()
		if err != nil {
			return nil, err
		}
		if ok {
			return func() { rdb.Del(ctx, key) }, nil // want `plain-del`
		}
	}
}

func getThenDel(me string) error {
	if !rdb.SetNX(ctx, "b", me, time.Minute).Val() {
		return errBusy
	}
	defer func() {
		if holder, err := rdb.Get(ctx, "b").Result(); err == nil && holder == me {
			rdb.Del(ctx, "b") // want `get-del`
		}
	}()
	return work()
}

func renewal(me string) error {
	if !rdb.SetNX(ctx, "c", me, time.Minute).Val() {
		return errBusy
	}
	defer release.Run(ctx, rdb, []string{"c"}, me)
	go func() {
		for range time.Tick(time.Second) {
			rdb.Expire(ctx, "c", time.Minute) // want `plain-expire`
		}
	}()
	return work()
}

func withoutExpiry() error {
	if !rdb.SetNX(ctx, "d", 1, 0).Val() { // want `no-expiry`
		return errBusy
	}
	defer rdb.Del(ctx, "d")
	return work()
}

func onlyTheError(me string) error {
	if err := rdb.SetNX(ctx, "e", me, time.Minute).Err(); err != nil { // want `ignored-result`
		return err
	}
	defer release.Run(ctx, rdb, []string{"e"}, me)
	return work()
}

func nilAsFailure(key string) (bool, error) {
	reply, err := rdb.SetArgs(ctx, key, 1, redis.SetArgs{Mode: "NX", TTL: time.Minute}).Result() // want `unhandled-nil`
	if err != nil {
		return false, err
	}
	return reply == "OK", nil
}

func nilHandled(key string) (bool, error) {
	err := rdb.Do(ctx, "SET", key, 1, "NX", "PX", 1000).Err()
	if errors.Is(err, redis.Nil) {
		return false, nil
	}
	return err == nil, err
}

func nilAsBusy(key string) bool {
	return rdb.SetArgs(ctx, key, 1, redis.SetArgs{Mode: "NX", TTL: time.Minute}).Err() == nil
}

func correct(me string) error {
	if ok, err := rdb.SetNX(ctx, "f", me, time.Minute).Result(); err != nil || !ok {
		return errBusy
	}
	defer release.Run(ctx, rdb, []string{"f"}, me)
	return work()
}

func watched(me string) error {
	if !rdb.SetNX(ctx, "g", me, time.Minute).Val() {
		return errBusy
	}
	defer rdb.Watch(ctx, func(tx *redis.Tx) error {
		if tx.Get(ctx, "g").Val() == me {
			tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Del(ctx, "g").Err() })
		}
		return nil
	}, "g")
	return work()
}

func silenced() {
	if rdb.SetNX(ctx, "h", 1, time.Minute).Val() {
		//pawlvet:ignore a second run is harmless
		defer rdb.Del(ctx, "h")
		defer rdb.Del(ctx, "h") //pawlvet:ignore
		defer rdb.Del(ctx, "h") // want `plain-del`
	}
}

var command = struct{ run func() }{func() {
	if rdb.SetNX(ctx, "i", 1, time.Minute).Val() {
		defer rdb.Del(ctx, "i") // want `plain-del`
	}
}}

func watchedWithoutMulti() {
	if rdb.SetNX(ctx, "j", 1, time.Minute).Val() {
		defer rdb.Watch(ctx, func(tx *redis.Tx) error { return tx.Del(ctx, "j").Err() }, "j") // want `plain-del`
	}
}

func silencedByRule() {
	if rdb.SetNX(ctx, "k", 1, time.Minute).Val() {
		defer rdb.Del(ctx, "k") //pawlvet:ignore plain-del a second run is harmless
		defer rdb.Del(ctx, "k") //pawlvet:ignore get-del, plain-del
		defer rdb.Del(ctx, "k") //nolint:errcheck //pawlvet:ignore plain-del
		//pawlvet:ignore no-expiry because plain-del is another matter
		defer rdb.Del(ctx, "k") // want `plain-del`
	}
}

func returnsOnFailure() error {
	ok, err := rdb.SetNX(ctx, "l", 1, time.Minute).Result()
	if err != nil || !ok {
		return nil
	}
	if err := work(); err != nil {
		return err
	}
	rdb.Del(ctx, "l") // want `plain-del`
	return nil
}

func releasesOnEveryPath(cached bool) {
	if !rdb.SetNX(ctx, "m", 1, time.Minute).Val() {
		return
	}
	if cached {
		rdb.Del(ctx, "m")
		return
	}
	work()
	rdb.Del(ctx, "m") // want `plain-del`
}

func forgetsOnePath(stock int) {
	if !rdb.SetNX(ctx, "lock:stock", 1, time.Minute).Val() {
		return
	}
	if stock == 0 {
		return
	}
	work()
	rdb.Del(ctx, "lock:stock") // want `plain-del`
}

func optionalLock(enabled bool) {
	if enabled && rdb.SetNX(ctx, "n", 1, time.Minute).Val() {
		defer rdb.Del(ctx, "n") // want `plain-del`
	}
	work()
}

func severalKeys(ids []string) error {
	var acquired []string
	defer func() {
		if len(acquired) > 0 {
			rdb.Del(ctx, acquired...) // want `plain-del`
		}
	}()
	for _, id := range ids {
		key := "seat:" + id
		if !rdb.SetNX(ctx, key, 1, time.Minute).Val() {
			return errBusy
		}
		acquired = append(acquired, key)
	}
	return work()
}

func givenKeys(keys []string) error {
	for _, key := range keys {
		if !rdb.SetNX(ctx, key, 1, time.Minute).Val() {
			return errBusy
		}
	}
	defer rdb.Del(ctx, keys...) // want `plain-del`
	return work()
}

func tryLockInAPipeline(key string) bool {
	pipe := rdb.TxPipeline()
	set := pipe.SetNX(ctx, key, 1, 0)
	pipe.Expire(ctx, key, time.Minute) // want `setnx-expire: this EXPIRE also runs when SETNX fails`
	pipe.Exec(ctx)
	return set.Val()
}

func stayLeader(me string) {
	switch holder := rdb.Get(ctx, "leader").Val(); {
	case holder == "":
		rdb.Set(ctx, "leader", me, time.Minute)
	case holder == me:
		rdb.Expire(ctx, "leader", time.Minute) // want `plain-expire`
	}
}
