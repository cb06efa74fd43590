package admin

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
)

// replica runs f with a client of its own, until stop is called.
func (s *shop) replica(f func(context.Context, *pawl.Client)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	c := pawl.New(s.backend.Share()).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	var running sync.WaitGroup
	running.Go(func() { f(ctx, c) })
	return func() {
		cancel()
		running.Wait()
		c.Close()
	}
}

// working returns a function that takes d.
func working(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		task.Sleep(ctx, d)
		return ctx.Err()
	}
}

func (s *shop) wantsMetrics(lines ...string) {
	s.t.Helper()
	text := s.get("/metrics")
	for _, line := range lines {
		if !strings.Contains(text, line+"\n") {
			s.t.Errorf("%s is missing in:\n%s", line, text)
		}
	}
}

func TestIdleReplicasOfALongJobAreNotStuck(t *testing.T) {
	inShop(t, func(s *shop) {
		node := func(ctx context.Context, c *pawl.Client) {
			c.Schedule("report", time.Minute).Run(ctx, working(30*time.Minute))
		}
		for range 3 {
			defer s.replica(node)()
		}
		time.Sleep(150 * time.Second)
		defer s.replica(node)() // it gets a later tick, and waits for the job's mutex
		time.Sleep(20 * time.Minute)
		s.wants("/", "Nothing is stuck", "nobody waits", "2 on standby", "1 on standby")
		s.wants("/lock?store=main&name=report", "report is held, with 1 on standby", "No. It is alive")
		s.wantsMetrics(`pawl_store_stuck{store="main"} 0`, `pawl_store_waiting{store="main"} 0`,
			`pawl_store_first_wait_seconds{store="main"} 0`)
		if text := s.get("/locks.json"); strings.Contains(text, `"state"`) {
			t.Errorf("a lock is stuck or has a warning: %s", text)
		}
	})
}

func TestOnceIsStuckOnlyAfterAnHour(t *testing.T) {
	inShop(t, func(s *shop) {
		for range 3 {
			defer s.replica(func(ctx context.Context, c *pawl.Client) {
				pawl.Once(ctx, c, "mail:ann@example.com", time.Hour, func(ctx context.Context) (int, error) {
					return 0, working(24 * time.Hour)(ctx)
				})
			})()
		}
		time.Sleep(20 * time.Minute)
		s.wants("/", "Nothing is stuck", "2 waiting", "longest wait 20 min")
		time.Sleep(41 * time.Minute)
		s.wants("/", "mail:ann@example.com is stuck, with 2 waiting")
	})
}

func TestNamesTheHostOnce(t *testing.T) {
	inShop(t, func(s *shop) {
		host, err := os.Hostname()
		if err != nil {
			t.Fatal(err)
		}
		l := s.lock("a")
		defer l.Unlock()
		time.Sleep(3 * time.Second)
		s.wants("/", fmt.Sprintf("@%s pid %d", host, os.Getpid()))
		s.wants("/lock?store=main&name=a", fmt.Sprintf("@%s, pid %d", host, os.Getpid()))
	})
}

func TestListCountsTheHoldersThatItDoesNotName(t *testing.T) {
	inShop(t, func(s *shop) {
		for _, label := range []string{"api@a", "api@b", "api@b", "api@c"} {
			defer s.replica(func(ctx context.Context, c *pawl.Client) {
				c.With(pawl.Options{Holder: label}).Semaphore("exports", 4).Do(ctx, working(time.Hour))
			})()
			time.Sleep(time.Second)
		}
		time.Sleep(3 * time.Second)
		s.wants("/", "api@a ×1 and 3 more")
	})
}
