package spec

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

type spanKey struct{}

// releaseSpy records the context of each release, as a tracing hook of a client library would.
type releaseSpy struct {
	*memlock.Driver

	mu       sync.Mutex
	releases int
	untraced []string // the names whose release lacked the caller's value, or had ended with its context
}

func (d *releaseSpy) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	d.mu.Lock()
	d.releases++
	if ctx.Value(spanKey{}) == nil || ctx.Err() != nil {
		d.untraced = append(d.untraced, h.Name)
	}
	d.mu.Unlock()
	return d.Driver.Release(ctx, h, end)
}

func TestReleaseCarriesTheValuesOfTheCaller(t *testing.T) {
	type work = func(context.Context) error // it cancels the caller's context
	tick := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	calls := map[string]func(context.Context, *pawl.Client, work){
		"Do":    func(ctx context.Context, c *pawl.Client, fn work) { c.Mutex("a").Do(ctx, fn) },
		"TryDo": func(ctx context.Context, c *pawl.Client, fn work) { c.Semaphore("a", 2).TryDo(ctx, fn) },
		"Do after a loss": func(ctx context.Context, c *pawl.Client, _ work) {
			c.With(pawl.Options{MaxHold: time.Second}).Mutex("a").Do(ctx, hangs)
		},
		"All": func(ctx context.Context, c *pawl.Client, fn work) { pawl.All(c.Mutex("a"), c.Mutex("b")).Do(ctx, fn) },
		"All that rolls back": func(ctx context.Context, c *pawl.Client, _ work) {
			c.Mutex("b").Do(ctx, func(context.Context) error {
				_, err := pawl.All(c.Mutex("a"), c.Mutex("b")).TryLock(ctx)
				return err
			})
		},
		"Any": func(ctx context.Context, c *pawl.Client, fn work) {
			c.Striped("a", 2).Any(ctx, 0, func(ctx context.Context, _ int) (bool, error) { return true, fn(ctx) })
		},
		"Once": func(ctx context.Context, c *pawl.Client, fn work) {
			pawl.Once(ctx, c, "a", time.Hour, func(ctx context.Context) (int, error) { return 1, fn(ctx) })
		},
		"Once that fails": func(ctx context.Context, c *pawl.Client, _ work) {
			pawl.Once(ctx, c, "a", time.Hour, func(context.Context) (int, error) { return 0, errGaveUp })
		},
		"Election.Run": func(ctx context.Context, c *pawl.Client, fn work) { c.Election("a").Run(ctx, "", fn) },
		"Schedule.Run": func(ctx context.Context, c *pawl.Client, fn work) { c.Schedule("a", time.Hour).Run(ctx, fn) },
		"RunTick": func(ctx context.Context, c *pawl.Client, fn work) {
			c.Schedule("a", time.Hour).RunTick(ctx, tick, 0, fn)
		},
		"Turn.Run": func(ctx context.Context, c *pawl.Client, fn work) {
			if turn, err := c.Schedule("a", time.Hour).Try(ctx, tick); err == nil {
				turn.Run(ctx, fn)
			}
		},
	}
	hooks := map[string]pawl.Options{"without hooks": {}, "with OnEvent": {OnEvent: func(pawl.Event) {}}}
	for name, call := range calls {
		for with, o := range hooks {
			t.Run(name+" "+with, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := &releaseSpy{Driver: memlock.New()}
					locks := pawl.New(d).With(o)
					ctx, cancel := context.WithCancel(context.WithValue(t.Context(), spanKey{}, true))
					defer cancel()
					call(ctx, locks, func(context.Context) error { cancel(); return nil })
					locks.Close()
					if d.releases == 0 || len(d.untraced) > 0 {
						t.Errorf("of %d releases, those of %q lack the caller's values", d.releases, d.untraced)
					}
				})
			})
		}
	}
}
