package goredis8

import (
	"context"
	"time"

	"github.com/go-redis/redis/v8"
)

func run(ctx context.Context, rdb *redis.Client) {
	if rdb.SetNX(ctx, "job", 1, time.Minute).Val() {
		defer rdb.Del(ctx, "job") // want `plain-del`
	}
}
