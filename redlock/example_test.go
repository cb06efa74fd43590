package redlock_test

import (
	"context"
	"fmt"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

func Example() {
	// Five backends that fail independently: in production redislock drivers to five Redis servers on five machines.
	var members []driver.Driver
	for range 5 {
		members = append(members, memlock.New())
	}
	locks := pawl.New(redlock.New(members, nil))
	defer locks.Close()

	err := locks.Mutex("stock:1001").Do(context.Background(), func(ctx context.Context) error {
		fmt.Println("has a fencing token:", pawl.FromContext(ctx, "stock:1001").Token() > 0)
		return nil
	})
	fmt.Println(err)
	// Output:
	// has a fencing token: true
	// <nil>
}
