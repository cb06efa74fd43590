// Package safety marks the failures that the test runner must not repeat, for helpers that compare errors. It is not
// part of testkit, which the tests inside the packages pawl and fence import.
package safety

import (
	"slices"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// refusals are the errors that prevent a second holder, a late write or a second run.
var refusals = []error{
	pawl.ErrHeld, pawl.ErrMismatch, pawl.ErrLost, pawl.ErrNotHeld, driver.ErrDone, fence.ErrStale, fence.ErrNoToken,
}

// ViolationIfAccepted returns the prefix of a safety failure if a call has succeeded although one of the errors that it
// should have returned is a refusal. Otherwise it returns "".
func ViolationIfAccepted(got error, want ...error) string {
	isRefusal := func(err error) bool { return slices.Contains(refusals, err) }
	return testkit.ViolationIf(got == nil && slices.ContainsFunc(want, isRefusal))
}
