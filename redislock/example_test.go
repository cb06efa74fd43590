package redislock_test

import (
	"context"
	"fmt"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock"
)

func Example() {
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"localhost:6379"}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Close()
	locks := pawl.New(redislock.New(client, nil))
	defer locks.Close()

	err = locks.Mutex("report").Do(context.Background(), func(ctx context.Context) error {
		fmt.Println("one process at a time gets here") // ctx is cancelled if the lock is lost
		return nil
	})
	if err != nil {
		fmt.Println(err)
	}
}

// Each acquisition and renewal counts only when a replica has confirmed it.
func ExampleOpen() {
	ctx := context.Background()
	d, err := redislock.Open(ctx, "redis+sentinel://localhost:26379/primary", &redislock.Options{Replicas: 1})
	if err != nil {
		fmt.Println(err)
		return
	}
	locks := pawl.New(d)
	defer locks.Close()

	lease, err := locks.Mutex("report").Lock(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer lease.Unlock()
	fmt.Println("fencing token:", lease.Token())
}
