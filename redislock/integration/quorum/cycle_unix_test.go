//go:build unix

package quorum_test

import (
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// BenchmarkCycle reports what an uncontended Lock and Unlock cost on three members, with and without the shortcut Voting.
// Processor time and counts depend less on other load than the elapsed time does.
func BenchmarkCycle(b *testing.B) {
	s := settledServers(b, 3)
	var names atomic.Int64
	for _, without := range []server.Shortcuts{0, server.Voting} {
		locks, raises := countingClient(b, s, without)
		for _, goroutines := range []int{1, 16, 256} {
			for _, kind := range []string{"used", "new"} {
				b.Run(fmt.Sprintf("voting=%v/%s/%d", without == 0, kind, goroutines), func(b *testing.B) {
					cycles := func(n int) {
						var started atomic.Int64
						var wg sync.WaitGroup
						for i := range goroutines {
							wg.Go(func() {
								name := strconv.Itoa(i)
								for started.Add(1) <= int64(n) {
									if kind == "new" {
										name = "new " + strconv.FormatInt(names.Add(1), 10)
									}
									lease, err := locks.Mutex(name).Lock(b.Context())
									if err != nil {
										b.Error(err)
										return
									}
									lease.Unlock()
								}
							})
						}
						wg.Wait()
					}
					cycles(min(2*goroutines, b.N))
					raises.Store(0)
					servers, client := serverTime(s), clientTime(b)
					b.ReportAllocs()
					b.ResetTimer()
					cycles(b.N)
					b.StopTimer()
					b.ReportMetric(float64((clientTime(b)-client).Microseconds())/float64(b.N), "client-µs/op")
					b.ReportMetric(float64((serverTime(s)-servers).Microseconds())/float64(b.N), "server-µs/op")
					b.ReportMetric(float64(raises.Load())/float64(b.N), "raises/op")
				})
			}
		}
	}
}

func clientTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

var usedCPU = regexp.MustCompile(`used_cpu_(?:sys|user):([\d.]+)`)

func serverTime(all []*redistest.Server) (total time.Duration) {
	for _, s := range all {
		for _, m := range usedCPU.FindAllStringSubmatch(s.Do("INFO", "cpu"), -1) {
			used, _ := time.ParseDuration(m[1] + "s")
			total += used
		}
	}
	return total
}
