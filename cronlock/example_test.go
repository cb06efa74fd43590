package cronlock_test

import (
	"context"
	"fmt"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/memlock"
)

// robfig/cron with its own expressions; each tick is run by one of the nodes that have this program.
func ExampleJob_Wrap() {
	locks := pawl.New(memlock.New()) // or redislock, zklock, etcdlock, sqllock …
	defer locks.Close()
	plan, err := cronlock.Parse("CRON_TZ=Europe/Berlin 30 3 * * *")
	if err != nil {
		fmt.Println(err)
		return
	}
	report := cronlock.Job{Locks: locks, Name: "report", Plan: plan}
	chain := cron.NewChain(cron.Recover(cron.DefaultLogger), report.Wrap())

	c := cron.New()
	id := c.Schedule(plan, chain.Then(cron.FuncJob(func() { fmt.Println("reporting") })))
	c.Start()
	defer c.Stop()

	entry := c.Entry(id)
	entry.WrappedJob.Run() // as when it is due
	entry.WrappedJob.Run() // as on another node: the tick has been run
	// Output: reporting
}

// Without a cron library: pawl's Schedule takes the same expressions.
func ExampleParse() {
	plan, err := cronlock.Parse("*/15 * * * *")
	if err != nil {
		fmt.Println(err)
		return
	}
	locks := pawl.New(memlock.New())
	defer locks.Close()
	ctx, stop := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer stop()
	err = locks.ScheduleOn("quarters", plan).Run(ctx, func(ctx context.Context) error {
		fmt.Println("the quarter of", pawl.Tick(ctx))
		return nil
	})
	fmt.Println(err)
	fmt.Println(plan.Next(time.Date(2026, 3, 1, 8, 20, 0, 0, time.UTC)).Format("15:04"))
	// Output:
	// context deadline exceeded
	// 08:30
}
