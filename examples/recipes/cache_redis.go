package recipes

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// RedisStore is a Store on Redis. It writes a value with "=" before it, and a failure as "!".
type RedisStore struct{ Client redis.UniversalClient }

// Get implements Store.
func (s RedisStore) Get(ctx context.Context, key string) (Entry, bool) {
	text, err := s.Client.Get(ctx, "value:"+key).Result()
	if err != nil {
		return Entry{}, false
	}
	if value, ok := strings.CutPrefix(text, "="); ok {
		return Entry{Value: value}, true
	}
	return Entry{Failed: true}, true
}

// Add implements Store.
func (s RedisStore) Add(ctx context.Context, key string, entry Entry, ttl time.Duration) {
	text := "=" + entry.Value
	if entry.Failed {
		text = "!"
	}
	if err := s.Client.SetNX(ctx, "value:"+key, text, ttl).Err(); err != nil {
		slog.Warn("cannot write to the cache", "key", key, "error", err)
	}
}
