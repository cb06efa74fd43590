package driverkit

import (
	"sync"

	"github.com/pawl-lock/pawl/driver"
)

// Notifier calls the Notify of a driver.Request until it is stopped. The zero Notifier is stopped.
type Notifier struct {
	mu     sync.Mutex // held during Notify
	Notify func(driver.Signal)
}

// Send calls Notify with s. It returns false if n is stopped.
func (n *Notifier) Send(s driver.Signal) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Notify != nil {
		n.Notify(s)
	}
	return n.Notify != nil
}

// Set replaces Notify, once no call of it is in progress. It returns false if n was stopped.
func (n *Notifier) Set(notify func(driver.Signal)) (was bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	was, n.Notify = n.Notify != nil, notify
	return was
}

// Stop is Set(nil): Notify is not called after it has returned.
func (n *Notifier) Stop() (was bool) { return n.Set(nil) }
