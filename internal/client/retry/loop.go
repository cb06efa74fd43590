package retry

import (
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// Loop logs the backend errors of a loop that retries for ever and so has no caller to return them to. It
// also decides which errors end the loop. It is safe for concurrent use.
type Loop struct {
	Log func(error)

	mu          sync.Mutex     // No other mutex is acquired under it, so callers may hold that of the client.
	started     bool           // the backend has decided a request of the loop, or the loop has had to wait for a tick
	deniedSince driver.Instant // the first ErrDenied since the backend has last decided a request; 0: none
	failedAt    driver.Instant // the last failure of an outage, which ends a denial that began before it
}

// Report logs err unless the client has logged recently. l may be nil. It may be called with the client's mutex held.
func (l *Loop) Report(err error) {
	if l != nil {
		l.Log(err)
	}
}

// maxDenial is how long a loop retries ErrDenied after its start. A backend may deny access for a moment while
// credentials are rotated or its authorization service restarts.
const maxDenial = 30 * time.Second

// OnResponse records that the backend has decided a request of the loop. l may be nil.
func (l *Loop) OnResponse() {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.started = true
		l.deniedSince = 0
	}
}

// OnOutage records that a request of the loop has failed without a denial. l may be nil.
func (l *Loop) OnOutage() {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.failedAt = driver.Now()
	}
}

// OnStarted records that the loop has got through its start, perhaps without a request for a lock.
func (l *Loop) OnStarted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.started = true
}

// DenialStart returns when the current denial began, or 0.
func (l *Loop) DenialStart() driver.Instant {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deniedSince
}

// ContinueDenial records that the denial which began at start has not ended, although other requests had a response.
func (l *Loop) ContinueDenial(start driver.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deniedSince = start
}

// Final reports whether err must end the loop.
func (l *Loop) Final(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !errors.Is(err, driver.ErrDenied) {
		if errors.Is(err, driver.ErrUnavailable) { // A failed read is recorded only here.
			l.failedAt = driver.Now()
		}
		return driverkit.Permanent(err)
	}

	now := driver.Now()
	if l.deniedSince == 0 || l.deniedSince < l.failedAt {
		l.deniedSince = now
	}
	return !l.started || now.Sub(l.deniedSince) >= maxDenial
}
