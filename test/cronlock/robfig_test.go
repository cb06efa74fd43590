package cron_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Three nodes of robfig/cron run a job each second over a real Redis: every tick is run once.
func TestRobfig(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	plan := cronlock.Every(time.Second)
	var mu sync.Mutex
	ticks, ran := map[string]int{}, 0
	var nodes []*cron.Cron
	for range 3 {
		d, err := redislock.Open(t.Context(), s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(d)
		defer locks.Close()
		job := cronlock.Job{Name: "report", Plan: plan, OnError: func(err error) { t.Error(err) },
			Locks: locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
				if _, tick, ok := strings.Cut(e.Name, "@"); ok && e.Op == pawl.Acquired {
					mu.Lock()
					defer mu.Unlock()
					ticks[tick]++
				}
			}})}
		c := cron.New()
		c.Schedule(plan, cron.NewChain(job.Wrap()).Then(cron.FuncJob(func() {
			mu.Lock()
			defer mu.Unlock()
			ran++
		})))
		c.Start()
		nodes = append(nodes, c)
	}
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		mu.Lock()
		enough := ran >= 4
		mu.Unlock()
		if enough {
			break
		}
		if time.Since(begin) > time.Minute {
			t.Fatal("no four runs within a minute")
		}
	}
	for _, c := range nodes {
		<-c.Stop().Done()
	}
	time.Sleep(100 * time.Millisecond) // for the events
	mu.Lock()
	defer mu.Unlock()
	for tick, n := range ticks {
		if n != 1 {
			t.Errorf("VIOLATION: the tick %s was taken %d times", tick, n)
		}
	}
	if ran > len(ticks) {
		t.Errorf("VIOLATION: %d runs of %d ticks", ran, len(ticks))
	}
	t.Logf("%d runs of %d ticks", ran, len(ticks))
}
