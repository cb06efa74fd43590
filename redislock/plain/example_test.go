package plain_test

import (
	"context"
	"fmt"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/plain"
)

// The mutex is the key "lock:report", so it excludes a Python program that calls lock("lock:report") of redis-py.
func Example() {
	ctx := context.Background()
	d, err := plain.Open(ctx, "redis://localhost:6379", &plain.Options{Prefix: "lock:"})
	if err != nil {
		fmt.Println(err)
		return
	}
	locks := pawl.New(d)
	defer locks.Close()

	err = locks.Mutex("report").Do(ctx, func(ctx context.Context) error {
		fmt.Println("one process at a time gets here")
		return nil
	})
	if err != nil {
		fmt.Println(err)
	}
}
