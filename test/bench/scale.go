package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// scaleCases are measured at their size, and at a tenth of it. Two cores can run these sizes on all backends at once.
var scaleCases = []struct {
	what string
	size int
	run  func(ctx context.Context, locks *pawl.Client, name string, n int) error
}{
	{"held lease", 2_000, holdLeases},
	{"fair waiter", 300, queueWaiters},
}

// printScale prints the bytes per lease and per fair waiter among few and among many, and fails only if a call does.
// The figures have no target, because they include renewals and polls, of which a slower machine needs more.
func (n *network) printScale(ctx context.Context, w io.Writer) error {
	n.say("counting bytes among few and among many")
	n.setDelay(0)
	defer n.setDelay(defaultDelay)
	rows := make([]strings.Builder, len(n.backends))
	err := inParallel(len(n.backends), func(i int) error {
		b := n.backends[i]
		if slices.Contains(loadOnlyKinds, b.kind) {
			return nil
		}
		b.awaitReady(ctx, n.say)
		if err := printScaleOf(ctx, &rows[i], b); err != nil {
			return fmt.Errorf("%s: %w", b.kind, err)
		}
		return nil
	})
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "BACKEND\tBYTES PER\tAMONG FEW\tAMONG MANY\tRATIO")
	for i := range rows {
		fmt.Fprint(t, rows[i].String())
	}
	return errors.Join(err, t.Flush())
}

func printScaleOf(ctx context.Context, w io.Writer, b *backend) error {
	var traffic atomic.Int64
	for _, relay := range b.relays {
		relay.Watch(nil, func(_ *testkit.Link, _ testkit.Direction, data []byte) testkit.Action {
			traffic.Add(int64(len(data)))
			return testkit.Pass
		})
	}
	d, err := bench.OpenStore(ctx, b.url)
	if err != nil {
		return err
	}
	locks := pawl.New(d)
	defer locks.Close()
	for _, c := range scaleCases {
		bytesEach := func(n int) (float64, error) {
			before := traffic.Load()
			err := c.run(ctx, locks, newName(), n)
			return float64(traffic.Load()-before) / float64(n), err
		}
		// The large case runs first, so that setting up connections cannot lower the ratio.
		many, err := bytesEach(c.size)
		if errors.Is(err, errors.ErrUnsupported) {
			continue
		}
		if err != nil {
			return err
		}
		few, err := bytesEach(c.size / 10)
		if err != nil {
			return err
		}
		ratio := many / few
		fmt.Fprintf(w, "%s\t%s\t%.0f\t%.0f\t%.1f\n", b.kind, c.what, few, many, ratio)
	}
	return nil
}

// holdLeases acquires n names, holds them for one renewal interval, and releases them.
func holdLeases(ctx context.Context, locks *pawl.Client, name string, n int) error {
	leases := make([]*pawl.Lease, n)
	err := forEach(n, 16, func(i int) (err error) {
		leases[i], err = locks.Mutex(name + ":" + strconv.Itoa(i)).Lock(ctx)
		return err
	})
	if err != nil {
		return err
	}
	time.Sleep(bench.DefaultTTL/3 + time.Second)
	return forEach(n, 16, func(i int) error { return leases[i].Unlock() })
}

// queueWaiters lets n waiters join the queue of a held fair mutex, and then acquire and release it in order.
func queueWaiters(ctx context.Context, locks *pawl.Client, name string, n int) error {
	m := locks.FairMutex(name)
	first, err := m.Lock(ctx)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() {
		done <- forEach(n, n, func(int) error { return m.Do(ctx, func(context.Context) error { return nil }) })
	}()
	for info := (pawl.Info{}); err == nil && info.Waiters < n && len(done) == 0; {
		time.Sleep(500 * time.Millisecond)
		info, err = locks.Inspect(ctx, name)
	}
	return errors.Join(err, first.Unlock(), <-done)
}

// forEach calls f(0) to f(n-1) from several goroutines, each of which stops at its first error.
func forEach(n, goroutines int, f func(int) error) error {
	var wg sync.WaitGroup
	var failure atomic.Pointer[error]
	for g := range goroutines {
		wg.Go(func() {
			for i := g; i < n; i += goroutines {
				if err := f(i); err != nil {
					failure.CompareAndSwap(nil, &err)
					return
				}
			}
		})
	}
	wg.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}
