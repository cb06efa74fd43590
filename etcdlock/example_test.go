package etcdlock_test

import (
	"context"
	"log"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
)

// The lock is the one that "etcdctl lock locks/report" acquires.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	backend, err := etcdlock.Open(ctx, "etcd://etcd1,etcd2,etcd3/locks", nil)
	if err != nil {
		log.Print(err)
		return
	}
	locks := pawl.New(backend)
	defer locks.Close()

	err = locks.Mutex("report").Do(ctx, func(ctx context.Context) error {
		// Write the report. ctx is cancelled if the lock is lost.
		return nil
	})
	if err != nil {
		log.Print(err)
	}
}
