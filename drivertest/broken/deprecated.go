// Package broken forwards to the package's new location.
//
// Deprecated: Use github.com/pawl-lock/pawl/driver/drivertest/broken.
package broken

import (
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/driver/drivertest/broken"
)

// Deprecated: Use [broken.Mutant].
type Mutant = broken.Mutant

// Deprecated: Use [broken.Mutants].
func Mutants() []Mutant { return broken.Mutants() }

// Deprecated: Use [broken.Sound].
func Sound() drivertest.Harness { return broken.Sound() }
