package plain

import impl "github.com/pawl-lock/pawl/redislock/internal/plain"

// Mode reports the features of Redis that a driver does without.
//
// Deprecated: Use the driver's method Deaf.
type Mode = impl.Mode
