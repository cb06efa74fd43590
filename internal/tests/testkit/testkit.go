// Package testkit has the helpers that the tests of all modules share: server and peer processes, a TCP proxy and a
// driver wrapper that inject faults, and polling with a timeout.
package testkit

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Timeout is the timeout for something that must happen. It is long because the machine may be busy.
const Timeout = time.Minute

// AllKinds lists every kind of lock, for the harness of a backend that supports them all.
var AllKinds = []driver.Kind{
	driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader, driver.Once,
}

// Eventually polls f until it returns true. After Timeout it fails the test, and names what it waited for.
func Eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(Timeout); !f(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", Timeout, what)
		}
	}
}

// Retry calls f until it returns nil. After timeout it fails the test with what it waited for and f's last error.
func Retry(t testing.TB, timeout time.Duration, what string, f func() error) {
	t.Helper()
	for end := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s: %v", timeout, what, err)
		}
	}
}

// ViolationIf returns the prefix of a safety failure if unsafe is true, and otherwise "". It is for an assertion that
// can also fail by a timeout: the test runner repeats a failed test unless its output has the prefix.
func ViolationIf(unsafe bool) string {
	if unsafe {
		return "VIOLATION: "
	}
	return ""
}
