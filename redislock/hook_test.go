package redislock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// prefixed puts "shop:" before the keys of each command, as a hook of the client would.
type prefixed struct{ wire.Client }

func (c prefixed) Do(ctx context.Context, cmd wire.Command) wire.Result {
	keys := make([]string, len(cmd.Keys))
	for i, key := range cmd.Keys {
		keys[i] = "shop:" + key
	}
	cmd.Keys = keys
	return c.Client.Do(ctx, cmd)
}

// A reader's release derives the keys of the other readers from the lock's. Behind such a hook, those differ from the
// keys that the readers have named.
func TestRedissonReadersBehindAHookThatPrefixesKeys(t *testing.T) {
	t.Parallel()
	_, raw := start(t)
	d, java := redislock.Over(prefixed{dial.Over(raw)}, nil, true, nil), newPeer(t, raw)
	defer d.Close()
	keepsWritersOut := func(name, after string) {
		t.Helper()
		if err := newContender(t, d, driver.Write, name, noWait).try(); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("VIOLATION: a writer beside a reader, after %s: %v", after, err)
		}
	}
	reader := newContender(t, d, driver.Read, "doc", lasting(20*time.Second)).get()
	newContender(t, d, driver.Read, "doc").get().release()
	keepsWritersOut("doc", "another reader's release")

	java.readLock("shop:doc", time.Minute)
	if !java.readUnlock("shop:doc") {
		t.Fatal("the peer had no read lock")
	}
	keepsWritersOut("doc", "the release of Redisson's reader")

	derived := "{shop:doc}:" + reader.r.ID + ":rwlock_timeout:1"
	reader.r.TTL = 30 * time.Second
	if err := reader.renew(); err != nil || number(t, raw, "PTTL", derived) <= 20_000 {
		t.Errorf("VIOLATION: the key that Redisson reads was not renewed: %v", err)
	}

	do(t, raw, "DEL", derived) // earlier versions of pawl do not write it
	newContender(t, d, driver.Read, "doc").get().release()
	keepsWritersOut("doc", "a release beside a reader of an earlier version")
	reader.release()
	newContender(t, d, driver.Write, "doc").get().release()
	if keys := list(t, raw, "KEYS", "*rwlock_timeout*"); len(keys) > 0 {
		t.Errorf("%q are left", keys)
	}
}
