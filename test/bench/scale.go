package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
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

// scaleCases are measured at their size, and at a tenth of it.
var scaleCases = []struct {
	what string
	size int
	run  func(ctx context.Context, locks *pawl.Client, name string, n int) error
}{
	{"held lease", 10_000, holdLeases},
	{"fair waiter", 1_000, queueWaiters},
}

// A cost is the traffic of one lease or waiter, and its CPU time in client, relay and servers together.
type cost struct{ bytes, micros float64 }

// printScale prints how the cost of one lease or waiter changes with their number.
func printScale(ctx context.Context, w io.Writer, kinds []string, say func(string)) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	fmt.Fprintln(t, "BACKEND\tPER\tAMONG\tBYTES\tCPU µs\tRATIO OF BYTES\tRATIO OF CPU\t")
	for _, kind := range kinds { // one at a time, since the CPU time of all servers counts
		if err := printScaleOf(ctx, t, kind, say); err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func printScaleOf(ctx context.Context, w io.Writer, kind string, say func(string)) error {
	s := &testkit.Standalone{}
	defer s.Close()
	backends, err := launch(s, []string{kind}, setup{quorum: 3}, say)
	if err != nil {
		return err
	}
	b := backends[0]
	b.addRelays(s, 0)
	var traffic atomic.Int64
	for _, relay := range b.relays {
		relay.Watch(nil, func(_ *testkit.Link, _ testkit.Direction, data []byte) testkit.Action {
			traffic.Add(int64(len(data)))
			return testkit.Pass
		})
	}
	b.awaitReady(ctx, say)
	d, err := bench.OpenStore(ctx, b.url)
	if err != nil {
		return err
	}
	locks := pawl.New(d)
	defer locks.Close()
	for i, c := range scaleCases {
		var costs [3]cost
		for j, n := range []int{c.size / 10, c.size / 10, c.size} { // the first run warms up
			bytes, cpu := traffic.Load(), cpuWithChildren()
			if err = c.run(ctx, locks, fmt.Sprintf("s%d%d", i, j), n); err != nil {
				break
			}
			costs[j] = cost{float64(traffic.Load()-bytes) / float64(n),
				float64((cpuWithChildren() - cpu).Microseconds()) / float64(n)}
		}
		if errors.Is(err, errors.ErrUnsupported) {
			fmt.Fprintf(w, "%s\t%s\tnot supported\t\t\t\t\t\n", kind, c.what)
			continue
		} else if err != nil {
			return err
		}
		small, large := costs[1], costs[2]
		fmt.Fprintf(w, "%s\t%s\t%d\t%.0f\t%.0f\t\t\t\n", kind, c.what, c.size/10, small.bytes, small.micros)
		fmt.Fprintf(w, "\t\t%d\t%.0f\t%.0f\t%s\t%s\t\n", c.size, large.bytes, large.micros,
			ratioText(large.bytes, small.bytes), ratioText(large.micros, small.micros))
	}
	return nil
}

func ratioText(a, b float64) string {
	if b == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f", a/b)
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

// cpuWithChildren returns the CPU time of this process and its descendants. It needs Linux, and is 0 elsewhere.
func cpuWithChildren() time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ
	parents, ticks := map[int]int{}, map[int]int{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		data, _ := os.ReadFile(file) // the process may have exited
		text := string(data)
		fields := strings.Fields(text[strings.LastIndex(text, ")")+1:]) // from field 3 of proc_pid_stat(5)
		if len(fields) < 15 {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		parents[pid], _ = strconv.Atoi(fields[1])
		for _, field := range fields[11:15] { // utime, stime, cutime, cstime
			n, _ := strconv.Atoi(field)
			ticks[pid] += n
		}
	}
	total := 0
	for pid, n := range ticks {
		for pid != 0 && pid != os.Getpid() {
			pid = parents[pid]
		}
		if pid != 0 {
			total += n
		}
	}
	return time.Duration(total) * tick
}
