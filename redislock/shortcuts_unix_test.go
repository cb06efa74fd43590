//go:build unix

package redislock_test

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/dial"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// BenchmarkShortcuts measures each shortcut in the situation that it is for. It alternates between a driver with the
// shortcut and one without, and reports the ratios of their costs, so that other load on the machine cancels out.
func BenchmarkShortcuts(b *testing.B) {
	s := redistest.Start(b)
	raw := connect(b, s)
	opened := byURL(b, s.URL)
	callers := func(_ context.Context, o server.Options) (*server.Server, error) {
		return server.New(dial.Over(raw), o), nil
	}
	var ids atomic.Int64
	acquire := func(b *testing.B, d driver.Driver) driver.Hold {
		n := strconv.FormatInt(ids.Add(1), 10)
		h := driver.Hold{Kind: driver.Exclusive, Name: n, ID: "bench:" + n, Permits: 1, TTL: time.Minute}
		p, err := d.Enter(b.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
		if err != nil {
			b.Error(err)
			return h
		}
		g, err := p.Try(b.Context(), 1)
		if err != nil {
			b.Error(err)
		}
		h.Token = g.Token
		return h
	}
	// A workload prepares a driver, and returns one round of work.
	type workload func(*testing.B, driver.Driver) (round func())
	cycles := func(locks, goroutines int) workload {
		return func(b *testing.B, d driver.Driver) func() {
			return func() {
				task.Each(make([]struct{}, locks), goroutines, func(int, struct{}) {
					if err := d.Release(b.Context(), acquire(b, d), driver.End{}); err != nil {
						b.Error(err)
					}
				})
			}
		}
	}
	refusals := func(b *testing.B, d driver.Driver) func() {
		held := acquire(b, d)
		return func() {
			for range 100 {
				r := driver.Request{Hold: held, Notify: func(driver.Signal) {}}
				r.ID, r.Token = "bench:other", 0
				p, err := d.Enter(b.Context(), r)
				if err == nil {
					_, err = p.Try(b.Context(), 1)
				}
				if !errors.Is(err, driver.ErrHeld) {
					b.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
				}
			}
		}
	}
	afterFlush := func(b *testing.B, d driver.Driver) func() {
		return func() {
			do(b, raw, "SCRIPT", "FLUSH")
			cycles(256, 256)(b, d)()
		}
	}
	renewals := func(b *testing.B, d driver.Driver) func() {
		holds := make([]driver.Hold, 128)
		task.Each(holds, 16, func(i int, _ driver.Hold) { holds[i] = acquire(b, d) })
		return func() {
			if err := errors.Join(d.Renew(b.Context(), holds)...); err != nil {
				b.Error(err)
			}
		}
	}
	for _, c := range []struct {
		name     string
		shortcut server.Shortcuts
		connect  server.Connector
		workload workload
	}{
		{"Merging", server.Merging, callers, cycles(256, 256)},
		{"Gathering", server.Gathering, callers, cycles(256, 16)},
		{"FastPaths", server.FastPaths, callers, cycles(100, 1)},
		{"FastPaths16", server.FastPaths, callers, cycles(256, 16)},
		{"FastRefusals", server.FastPaths, callers, refusals},
		{"SharedRenewals", server.SharedRenewals, callers, renewals},
		{"SharedLoading", server.SharedLoading, callers, afterFlush},
		{"InlineCalls", server.InlineCalls, opened, cycles(100, 1)},
		{"Workers", server.Workers, callers, cycles(100, 1)},
		{"Workers16", server.Workers, callers, cycles(128, 16)},
	} {
		b.Run(c.name, func(b *testing.B) {
			with := c.workload(b, openWithout(b, c.connect, 0, nil))
			without := c.workload(b, openWithout(b, c.connect, c.shortcut, nil))
			with() // The first round connects and probes.
			without()
			on, off := costs{}, costs{}
			for b.Loop() {
				on.add(b, raw, with)
				off.add(b, raw, without)
			}
			for what := range on {
				b.ReportMetric(on[what]/off[what], what+"-on/off")
			}
		})
	}
}

// costs are those of this process and of the server, by name.
type costs map[string]float64

// add runs f and adds its costs.
func (c costs) add(b *testing.B, raw rueidis.Client, f func()) {
	serverBefore := serverCosts(b, raw)
	clientBefore := processorTime(b)
	f()
	c["clientCPU"] += (processorTime(b) - clientBefore).Seconds()
	for what, after := range serverCosts(b, raw) {
		c[what] += after - serverBefore[what]
	}
}

func processorTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func serverCosts(b *testing.B, raw rueidis.Client) costs {
	reply := do(b, raw, "INFO", "all")
	info, _ := reply.ToString()
	sum := func(pattern string) (total float64) {
		for _, m := range regexp.MustCompile(pattern+`([\d.]+)`).FindAllStringSubmatch(info, -1) {
			n, _ := strconv.ParseFloat(m[1], 64)
			total += n
		}
		return total
	}
	return costs{
		"serverCPU": sum(`used_cpu_(?:sys|user):`),
		"scripts":   sum(`cmdstat_eval(?:sha)?:calls=`),
		"bytes":     sum(`total_net_input_bytes:`),
	}
}
