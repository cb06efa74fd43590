package gocronlock_test

import (
	"errors"
	"fmt"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/cronlock/gocronlock"
	"github.com/pawl-lock/pawl/memlock"
)

// gocron with each tick on one of the nodes that have this program.
func ExampleLocker() {
	locks := pawl.New(memlock.New()) // or redislock, zklock, etcdlock, sqllock …
	defer locks.Close()
	hourly, err := cronlock.Parse("0 * * * *")
	if err != nil {
		fmt.Println(err)
		return
	}
	locker := &gocronlock.Locker{Locks: locks, Plan: func(job string) pawl.Plan {
		return map[string]pawl.Plan{"report": hourly}[job]
	}}
	s, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Shutdown()
	ran, skipped := make(chan bool), make(chan error, 1)
	j, err := s.NewJob(gocron.CronJob("0 * * * *", false), gocron.NewTask(func() { ran <- true }),
		gocron.WithName("report"), gocron.WithEventListeners(
			gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) { skipped <- err })))
	if err != nil {
		fmt.Println(err)
		return
	}
	s.Start()
	j.RunNow() // as when it is due
	fmt.Println("ran:", <-ran)
	j.RunNow() // as on another node: the tick has been run
	fmt.Println("skipped:", errors.Is(<-skipped, pawl.ErrHeld))
	// Output:
	// ran: true
	// skipped: true
}
