package goredis8

import (
	"context"

	"github.com/go-redis/redis/v8"
)

// Tests are not checked by default.
func fixture(ctx context.Context, rdb *redis.Client) {
	rdb.SetNX(ctx, "fixture", 1, 0)
	defer rdb.Del(ctx, "fixture")
}
