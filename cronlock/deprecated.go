package cronlock

import "github.com/pawl-lock/pawl"

// Run is the result of Job.Try.
//
// Deprecated: Use [pawl.Turn].
type Run = pawl.Turn
