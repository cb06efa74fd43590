package goredis_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/goredis"
)

func Example() {
	client := redis.NewClient(&redis.Options{Addr: address}) // the one that the program has anyway
	defer client.Close()

	locks := pawl.New(goredis.New(client, nil))
	defer locks.Close()

	ctx := context.Background()
	err := locks.Mutex("stock:1001").Do(ctx, func(ctx context.Context) error {
		client.Set(ctx, "left:1001", 41, 0) // the client goes on as before
		_, err := locks.Mutex("stock:1001").TryLock(context.Background())
		fmt.Println("somebody else:", errors.Is(err, pawl.ErrHeld))
		return nil
	})
	fmt.Println(err, client.Get(ctx, "left:1001").Val())
	// Output:
	// somebody else: true
	// <nil> 41
}
