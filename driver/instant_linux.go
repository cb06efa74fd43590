package driver

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

const clockBoottime = 7

// realNow adds the suspended time to Go's monotonic clock. That is six times as cheap as reading
// CLOCK_BOOTTIME, which the kernel's vDSO offers and Go does not use, and a hand-off reads the clock two or three
// times.
func realNow(up time.Duration) Instant {
	return suspendTime.instant(up, boottime, func() time.Duration { return time.Since(start) })
}

func boottime() int64 {
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		panic("pawl: clock_gettime(CLOCK_BOOTTIME): " + errno.Error())
	}
	return ts.Nano()
}

// suspended is by how much CLOCK_BOOTTIME is ahead of the monotonic clock. It only grows, and only by suspending.
type suspended struct {
	by   atomic.Int64
	read atomic.Int64 // when it was measured, by the monotonic clock
}

var suspendTime suspended

const (
	// maxOffsetAge is how long the difference is cached, in running time, and so how late a suspend is noticed. It is
	// less than the smallest margin, and a process can be paused for longer after any reading of a clock.
	maxOffsetAge = 200 * time.Microsecond
	// maxReadError bounds the error of the difference: the two clocks were read within this time of each other.
	maxReadError = 20 * time.Microsecond
)

// instant is CLOCK_BOOTTIME at up, or up to maxReadError before. boot and mono read the two clocks.
func (s *suspended) instant(up time.Duration, boot func() int64, mono func() time.Duration) Instant {
	read := s.read.Load()
	by := s.by.Load() // after read: at least as new as it says
	if read != 0 && up-time.Duration(read) < maxOffsetAge {
		return Instant(int64(up) + by)
	}
	for range 100 { // a goroutine may be preempted between the readings
		before := mono()
		b := boot()
		up = mono()
		by = b - int64(up) // a lower bound
		if up-before <= maxReadError {
			break
		}
	}
	for old := s.by.Load(); ; old = s.by.Load() {
		if old != 0 && by <= old {
			by = old
			break
		}
		if s.by.CompareAndSwap(old, by) {
			break
		}
	}
	s.read.Store(int64(up))
	return Instant(int64(up) + by)
}
