//go:build seeded

package sim

import "runtime"

// repeatable says that the build has the overlay of tools/simoverlay, which adds the functions below to the runtime.
const repeatable = true

func seedRuntime(seed uint64) (stop func()) {
	runtime.SimStart(seed, "github.com/pawl-lock/pawl")
	return runtime.SimStop
}
