package pawl_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// BenchmarkCycle is a Lock and an Unlock over a backend that costs next to nothing: what the client itself costs.
func BenchmarkCycle(b *testing.B) {
	for _, goroutines := range []int{1, 1000} {
		b.Run(fmt.Sprintf("one key, %d goroutines", goroutines), func(b *testing.B) {
			c := pawl.New(memlock.New())
			defer c.Close()
			b.ReportAllocs()
			var wg sync.WaitGroup
			for g := range goroutines {
				n := (b.N + g) / goroutines
				wg.Go(func() {
					for range n {
						l, err := c.Mutex("k").Lock(context.Background())
						if err != nil {
							b.Error(err)
							return
						}
						l.Unlock()
					}
				})
			}
			wg.Wait()
		})
	}
}

// BenchmarkHeld says how much memory a held lease takes, memlock's own record of it included.
func BenchmarkHeld(b *testing.B) {
	c := pawl.New(memlock.New())
	defer c.Close()
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	leases := make([]*pawl.Lease, b.N)
	for i := range leases {
		leases[i], _ = c.Mutex(fmt.Sprint(i)).Lock(context.Background())
	}
	b.ReportMetric(float64(heap()-before)/float64(b.N), "B/lease")
	for _, l := range leases {
		l.Unlock()
	}
}
