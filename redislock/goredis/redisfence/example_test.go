package redisfence_test

import (
	"context"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/goredis/redisfence"
)

// The holder claims the resource before it reads, and writes with a guarded script. If it is paused in between until
// another holder has claimed, the write fails with fence.ErrStale.
func Example() {
	client := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
	defer client.Close()
	locks := pawl.New(goredis.New(client, nil))
	defer locks.Close()
	guard := redisfence.New(client, nil)
	write := redisfence.NewScript(`return redis.call('SET', KEYS[1], ARGV[1])`)

	sell := func(ctx context.Context) error {
		lease, err := locks.Mutex("stock").Lock(ctx)
		if err != nil {
			return err
		}
		defer lease.Unlock()
		if err := guard.Claim(ctx, "stock", lease); err != nil {
			return err
		}
		left, err := client.Get(ctx, "left").Int()
		if err != nil {
			return err
		}
		return write.Exec(ctx, guard, "stock", lease, []string{"left"}, []string{strconv.Itoa(left - 1)}).Err()
	}
	fmt.Println(sell(context.Background()))
}
