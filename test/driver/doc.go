// Package driver checks what the drivers of all modules must have in common, apart from the conformance suites.
package driver
