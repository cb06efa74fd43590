package cluster_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A node runs a script on a migrating slot if it has all the script's keys, and aborts it at the first command on a key
// that the script has deleted. So a release that begins then must wait, or it would be applied only in part.
func TestReleaseDuringSlotMigration(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 60_000)
	const ttl = 20 * time.Second
	holder, waiter := client(t, c, ttl), client(t, c, ttl)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()

	// Each case calls hold while it holds the name, and releases when that returns.
	for name, use := range map[string]func(c *pawl.Client, name string, hold func() error) error{
		"mutex": func(c *pawl.Client, name string, hold func() error) error {
			return c.Mutex(name).Do(ctx, func(context.Context) error { return hold() })
		},
		"writer": func(c *pawl.Client, name string, hold func() error) error {
			return c.RWMutex(name).Do(ctx, func(context.Context) error { return hold() })
		},
		"once": func(c *pawl.Client, name string, hold func() error) error {
			_, err := pawl.Once(ctx, c, name, time.Hour, func(context.Context) (int, error) { return 1, hold() })
			return err
		},
	} {
		use(holder, name, func() error { return context.Canceled }) // The key of the receipts exists from now on.
		slot, from := c.Slot(name)
		to := c.Primaries[0]
		if to == from {
			to = c.Primaries[1]
		}
		var wg sync.WaitGroup
		err := use(holder, name, func() error {
			wg.Go(func() {
				ran := false
				if err := use(waiter, name, func() error { ran = true; return nil }); err != nil {
					t.Errorf("%s: the waiter: %v", name, err)
				} else if ran && name == "once" {
					t.Error("VIOLATION: a Once ran twice")
				}
			})
			testkit.Eventually(t, "a waiter", func() bool {
				info, _ := holder.Inspect(ctx, name)
				return info.Waiters == 1
			})
			migrating := make(chan struct{})
			pause := sync.OnceFunc(func() { close(migrating); time.Sleep(300 * time.Millisecond) })
			wg.Go(func() { c.Migrate(slot, from, to, pause) })
			<-migrating
			return nil
		})
		if wg.Wait(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
