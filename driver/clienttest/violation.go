package clienttest

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/safety"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file tells a safety failure from the effects of a slow machine. The message of a safety failure begins with
// "VIOLATION:", and a test runner must not repeat its test. Where no delay can explain a failure, as for the tokens of
// consecutive holders, a case writes that prefix itself.

// stalled reports whether the machine was so slow that a long TTL may have ended.
func (c *run) stalled() bool { return !c.fakeTime() && time.Since(c.began) > c.longTTL() }

// violation returns the prefix of a safety failure, for an assertion that relies on a hold or a result with a long TTL.
func (c *run) violation() string {
	if c.stalled() {
		return "after more than the TTL: "
	}
	return testkit.ViolationIf(true)
}

// violationIf is violation for an assertion that can also fail by a timeout.
func (c *run) violationIf(unsafe bool) string {
	if !unsafe {
		return ""
	}
	return c.violation()
}

// violationIfAccepted returns the prefix of a safety failure if a call has succeeded that should have been refused. A
// stall can free a lock, but it cannot make a lost lease valid or a stale token current.
func (c *run) violationIfAccepted(got error, want ...error) string {
	if slices.Contains(want, pawl.ErrHeld) || slices.Contains(want, pawl.ErrMismatch) {
		return c.violationIf(got == nil)
	}
	return safety.ViolationIfAccepted(got, want...)
}
