package retry

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// LogInterval is the time between two log records about a problem that persists.
const LogInterval = time.Minute

// LogLimiter limits log records to one per LogInterval. The zero value allows the next one.
type LogLimiter struct{ next atomic.Int64 }

// Allow reports whether the caller may log now.
func (l *LogLimiter) Allow() bool {
	now, next := driver.Now(), l.next.Load()
	return int64(now) >= next && l.next.CompareAndSwap(next, int64(now.Add(LogInterval)))
}

// outageLogDelay is how long a record waits for further failures to count.
const outageLogDelay = time.Second

// OutageLog collects the failures of a client's jobs and elections. There may be thousands of those, so all share one record
// per LogInterval. The zero value is ready for use.
type OutageLog struct {
	limiter LogLimiter

	mu      sync.Mutex
	failing map[string]time.Time // when each job or election has last failed
	pending func(count int)      // logs the record that is due, or nil
	timer   *time.Timer          // of pending
}

// Add notes a failure of the named job or election. If a record is due, log is soon called with the number of those that
// are failing.
func (l *OutageLog) Add(name string, log func(count int)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failing == nil {
		l.failing = map[string]time.Time{}
	}
	l.failing[name] = time.Now()
	if l.limiter.Allow() {
		l.pending = log
		l.timer = time.AfterFunc(outageLogDelay, l.Flush)
	}
}

// Flush logs the record that is due, if any.
func (l *OutageLog) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending == nil {
		return
	}

	count := 0
	for _, failed := range l.failing {
		if time.Since(failed) <= LogInterval {
			count++
		}
	}
	l.timer.Stop()
	l.pending(count)
	l.pending, l.failing = nil, nil
}
