package zktest

import "github.com/pawl-lock/pawl/internal/tests/testkit"

// FreeAddr returns an address "127.0.0.1:port" at which nothing listens.
//
// Deprecated: Start and StartProxy choose their own addresses. For another server, listen on "127.0.0.1:0".
func FreeAddr() (string, error) { return testkit.FreeAddr() }
