//go:build !seeded

package sim

const repeatable = false

func seedRuntime(uint64) (stop func()) { return func() {} }
