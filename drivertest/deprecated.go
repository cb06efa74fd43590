// Package drivertest forwards to the package's new location.
//
// Deprecated: Use github.com/pawl-lock/pawl/driver/drivertest.
package drivertest

import (
	"testing"

	"github.com/pawl-lock/pawl/driver/drivertest"
)

// Deprecated: Use [drivertest.Harness].
type Harness = drivertest.Harness

// Deprecated: Use [drivertest.Rule].
type Rule = drivertest.Rule

// Deprecated: Use [drivertest.Rules].
func Rules() []Rule { return drivertest.Rules() }

// Deprecated: Use [drivertest.Run].
func Run(t *testing.T, h Harness) { drivertest.Run(t, h) }
