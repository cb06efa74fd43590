package s3lock_test

import (
	"context"
	"log"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/s3lock"
)

// One deployment runs at a time. The lock is the object locks/deploy.pawl, and the credentials come from the SDK's usual
// sources.
func Example() {
	ctx := context.Background()
	backend, err := s3lock.Open(ctx, "s3://my-bucket/locks?region=eu-west-1", nil)
	if err != nil {
		log.Fatal(err)
	}
	locks := pawl.New(backend)
	defer locks.Close()

	deploy := locks.With(pawl.Options{Wait: 10 * time.Minute}).Mutex("deploy")
	err = deploy.Do(ctx, func(ctx context.Context) error {
		log.Print("deploying with the fencing token ", pawl.FromContext(ctx, "deploy").Token())
		return nil
	})
	if err != nil {
		log.Print(err)
	}
}
