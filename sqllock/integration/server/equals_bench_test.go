package server_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// BenchmarkEqualDistance counts the leases of one name that processes get at the same distance from the server. Reservations
// must cost them little. The distant loads mostly wait, so they run at the same time.
func BenchmarkEqualDistance(b *testing.B) {
	both(b, func(b *testing.B, s product) {
		s.open(b).Close()
		for _, kind := range []string{"mutex", "semaphore"} {
			s.equalLoad(b, kind, 10, time.Millisecond)(2 * time.Second)
		}
		var loads []func(time.Duration)
		for _, kind := range []string{"mutex", "semaphore"} {
			for _, processes := range []int{3, 10} {
				for _, roundTrip := range []time.Duration{20 * time.Millisecond, 100 * time.Millisecond} {
					loads = append(loads, s.equalLoad(b, kind, processes, roundTrip))
				}
			}
		}
		var running sync.WaitGroup
		for _, load := range loads {
			running.Go(func() { load(12 * time.Second) })
		}
		running.Wait()
		b.ReportMetric(0, "ns/op")
	})
}

// reporting guards testing.B.ReportMetric.
var reporting sync.Mutex

// equalLoad returns a function that has processes loop on one name, and reports their leases a second.
func (s product) equalLoad(b *testing.B, kind string, processes int, roundTrip time.Duration) func(time.Duration) {
	name, far := fmt.Sprintf("%s-%d-%v", kind, processes, roundTrip), s.far(b, roundTrip)
	return func(length time.Duration) {
		var leases atomic.Int64
		var loops sync.WaitGroup
		ctx, stop := context.WithCancel(b.Context())
		for range processes {
			locks := pawl.New(far.shortLivedConns(b))
			defer locks.Close()
			var lock pawl.Locker = locks.Mutex(name)
			if kind == "semaphore" {
				lock = locks.Semaphore(name, 10)
			}
			loops.Go(func() {
				for ctx.Err() == nil {
					err := lock.Do(ctx, func(context.Context) error {
						time.Sleep(2 * time.Millisecond)
						return nil
					})
					if err == nil {
						leases.Add(1)
					}
				}
			})
		}
		time.Sleep(length / 6) // The pools connect.
		before := leases.Load()
		time.Sleep(length)
		rate := float64(leases.Load()-before) / length.Seconds()
		stop()
		loops.Wait()
		reporting.Lock()
		defer reporting.Unlock()
		b.ReportMetric(rate, name+"/s")
	}
}
