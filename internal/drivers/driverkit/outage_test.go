package driverkit

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestOutageTimerWakesOnceForEachLongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o OutageTimer
		var wakes atomic.Int32
		for _, outage := range []struct {
			length time.Duration
			want   int32
		}{{1900 * time.Millisecond, 0}, {1900 * time.Millisecond, 0}, {time.Minute, 1}, {2100 * time.Millisecond, 1}} {
			for end := time.Now().Add(outage.length); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				o.Start(func() { wakes.Add(1) })
			}
			o.Stop()
			time.Sleep(time.Minute)
			if got := wakes.Swap(0); got != outage.want {
				t.Errorf("failures for %v: woken %d times, want %d", outage.length, got, outage.want)
			}
		}
	})
}
