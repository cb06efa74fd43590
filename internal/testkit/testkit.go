// Package testkit has the helpers that the tests of all modules share: server processes, a TCP proxy and a driver
// wrapper that inject faults, and polling with a timeout.
package testkit

import (
	"testing"
	"time"
)

// Timeout is the timeout for something that must happen. It is long because the machine may be busy.
const Timeout = time.Minute

// Eventually polls f until it returns true. After Timeout it fails the test, and names what it waited for.
func Eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(Timeout); !f(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", Timeout, what)
		}
	}
}
