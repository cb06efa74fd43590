// Package testkit is what the tests of all modules share: a server's process, the network between it and its clients,
// a driver that injects faults, and patience.
package testkit

import (
	"testing"
	"time"
)

// Patience is how long what must happen may take: long, since the machine may be busy. No test measures time by it.
const Patience = time.Minute

// Eventually repeats f until it returns true. It fails the test, with what it waits for, when Patience is over.
func Eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(Patience); !f(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", Patience, what)
		}
	}
}
