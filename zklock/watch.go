package zklock

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// Watch returns a channel that ticks when a contender for the name arrives or leaves. It is closed when ctx ends.
//
// A session watches at most 1024 names that have no directory. It polls for the first contender of further ones about
// once a second.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if err := d.life.Ready(ctx); err != nil {
		return nil, err
	}

	fired, ticks := make(chan struct{}, 1), make(chan struct{}, 1)
	n := &driverkit.Notifier{Notify: func(driver.Signal) { task.Wake(fired) }}
	dir, leases := session.ChildrenOf(d.dir(name)), session.ChildrenOf(d.dir(name)+"/"+leasesDir)
	unsubscribe := func() {
		d.session.Unsubscribe(dir, n)
		d.session.Unsubscribe(leases, n)
	}
	subscribe := func() error {
		ctx, cancel := d.life.WithTimeout(ctx, inspectTimeout)
		defer cancel()
		c, err := d.session.Subscribe(ctx, dir, n)
		if err == nil && parseListing(c.Children).hasSemaphore {
			_, err = d.session.Subscribe(ctx, leases, n)
		}
		return err
	}

	if err := subscribe(); err != nil {
		unsubscribe()
		return nil, err
	}

	d.tasks.Go(func() {
		defer close(ticks)
		defer unsubscribe()
		for {
			select {
			case <-fired:
			case <-ctx.Done():
				return
			case <-d.life.Done():
				return
			}

			for subscribe() != nil {
				if !task.Sleep(ctx, time.Second) || d.life.Err() != nil {
					return
				}
			}
			task.Wake(ticks) // only now, so that every later change causes another tick
		}
	})
	return ticks, nil
}
