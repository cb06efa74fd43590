package testkit

import (
	"testing"
	"time"
)

// Lease is the part of a *pawl.Lease that MustRenew needs.
type Lease interface {
	Err() error
	Deadline() time.Time
}

// MustRenew blocks until the next renewal of a lease, and fails the test if the lease ends first.
func MustRenew(t testing.TB, l Lease) {
	t.Helper()
	renewed := l.Deadline().Add(time.Second) // Two readings of one deadline differ a little.
	for l.Err() == nil && l.Deadline().Before(renewed) {
		time.Sleep(50 * time.Millisecond)
	}
	if err := l.Err(); err != nil {
		t.Fatalf("the lease was not renewed: %v", err)
	}
}

// Returns calls f, and fails the test if that blocks for longer than Timeout.
func Returns(t testing.TB, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(Timeout):
		t.Fatalf("%s has not returned after %v", what, Timeout)
	}
}
