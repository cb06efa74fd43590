package pitfalls_test

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/redislock/redistest"
)

// The fixes without pawl that docs/pitfalls.md shows, with go-redis.

// acquire returns the lock's unique value, or "" if the lock has another holder.
func acquire(ctx context.Context, client *redis.Client, key string, ttl time.Duration) (string, error) {
	me := rand.Text()
	err := client.SetArgs(ctx, key, me, redis.SetArgs{Mode: "NX", TTL: ttl}).Err()
	if errors.Is(err, redis.Nil) {
		return "", nil // already held: this is not a failure
	}
	if err != nil {
		return "", err
	}
	return me, nil
}

var releaseScript = redis.NewScript(`
if redis.call("GET", KEYS[1]) == ARGV[1] then
	return redis.call("DEL", KEYS[1])
end
return 0`)

var renewScript = redis.NewScript(`
if redis.call("GET", KEYS[1]) == ARGV[1] then
	return redis.call("PEXPIRE", KEYS[1], ARGV[2])
end
return 0`)

// release returns false if the lock was lost. It also works after ctx has ended.
func release(ctx context.Context, client *redis.Client, key, me string) (bool, error) {
	return releaseScript.Run(context.WithoutCancel(ctx), client, []string{key}, me).Bool()
}

// renew returns false if the lock was lost. Then stop the work.
func renew(ctx context.Context, client *redis.Client, key, me string, ttl time.Duration) (bool, error) {
	return renewScript.Run(ctx, client, []string{key}, me, ttl.Milliseconds()).Bool()
}

func TestFixesWithoutPawl(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	client := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr})
	defer client.Close()
	const key = "lock:sync"

	first, err := acquire(ctx, client, key, time.Hour)
	if first == "" || err != nil || client.PTTL(ctx, key).Val() <= 0 {
		t.Fatalf("a free lock: %q, %v, with the TTL %v", first, err, client.PTTL(ctx, key))
	}
	if me, err := acquire(ctx, client, key, time.Hour); me != "" || err != nil {
		t.Errorf("VIOLATION: a held lock: %q, %v", me, err)
	}

	client.PExpire(ctx, key, 0) // the first holder's key expires
	second, err := acquire(ctx, client, key, time.Hour)
	if second == "" || err != nil {
		t.Fatalf("an expired lock: %q, %v", second, err)
	}
	ok, err := renew(ctx, client, key, first, 5*time.Hour)
	if ok || err != nil || client.PTTL(ctx, key).Val() > time.Hour {
		t.Errorf("VIOLATION: the first holder renews the second's lock: %v, %v", ok, err)
	}
	if ok, err := release(ctx, client, key, first); ok || err != nil || client.Get(ctx, key).Val() != second {
		t.Errorf("VIOLATION: the first holder releases the second's lock: %v, %v", ok, err)
	}

	ok, err = renew(ctx, client, key, second, 5*time.Hour)
	if !ok || err != nil || client.PTTL(ctx, key).Val() <= time.Hour {
		t.Errorf("the holder renews: %v, %v", ok, err)
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if ok, err := release(ended, client, key, second); !ok || err != nil || client.Exists(ctx, key).Val() != 0 {
		t.Errorf("the holder releases: %v, %v", ok, err)
	}
	if _, err := acquire(ended, client, key, time.Hour); err == nil {
		t.Error("a failed request is reported as a held lock")
	}
}
