package zklock_test

import (
	"context"
	"log"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/zklock"
)

// The lock is the one that Curator's InterProcessMutex has at /locks/report.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	backend, err := zklock.Open(ctx, "zookeeper://zk1,zk2,zk3/locks?timeout=20s", nil)
	if err != nil {
		log.Print(err)
		return
	}
	locks := pawl.New(backend)
	defer locks.Close()

	err = locks.Mutex("report").Do(ctx, func(ctx context.Context) error {
		// Write the report. ctx is cancelled before the ensemble can expire the session.
		return nil
	})
	if err != nil {
		log.Print(err)
	}
}
