package driverkit

import (
	"sync"
	"time"
)

// outageDelay is for how long an interruption must last before waiters are told. A shorter one costs them nothing.
const outageDelay = 2 * time.Second

// OutageTimer tells a driver when to wake its waiters because it has lost contact with the backend. A queued waiter
// sends few requests, and only a failed request shows the client an outage. The zero value is ready for use.
type OutageTimer struct {
	mu    sync.Mutex
	timer *time.Timer // nil: there is no outage
}

// Start records a failure. It calls wake in another goroutine if no Stop follows within two seconds. Further calls do
// nothing until Stop, so wake runs once for each outage.
func (o *OutageTimer) Start(wake func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timer == nil {
		o.timer = time.AfterFunc(outageDelay, wake)
	}
}

// Stop ends the outage, if there is one. It does not wait for a call of wake.
func (o *OutageTimer) Stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timer != nil {
		o.timer.Stop()
		o.timer = nil
	}
}
