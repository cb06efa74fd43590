package rueidis

import (
	"context"
	"time"

	"github.com/redis/rueidis"
)

func run(ctx context.Context, c rueidis.Client) error {
	if err := c.Do(ctx, c.B().Set().Key("a").Value("v").Nx().Px(time.Minute).Build()).Error(); err != nil {
		return err
	}
	defer c.Do(ctx, c.B().Del().Key("a").Build()) // want `plain-del`
	return nil
}

func TryLock(ctx context.Context, c rueidis.Client, key string) (bool, error) {
	set := c.B().Set().Key(key).Value("v").Nx().Build()
	ok, err := c.Do(ctx, set).AsBool() // want `unhandled-nil` `no-expiry`
	return ok, err
}

func Unlock(ctx context.Context, c rueidis.Client, key string) {
	c.Do(ctx, c.B().Del().Key(key).Build())
}

func handled(ctx context.Context, c rueidis.Client) (bool, error) {
	err := c.Do(ctx, c.B().Set().Key("b").Value("v").Nx().Ex(time.Minute).Build()).Error()
	if rueidis.IsRedisNil(err) {
		return false, nil
	}
	return err == nil, err
}
