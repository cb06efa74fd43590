// Package clienttest forwards to the package's new location.
//
// Deprecated: Use github.com/pawl-lock/pawl/driver/clienttest.
package clienttest

import (
	"testing"

	"github.com/pawl-lock/pawl/driver/clienttest"
)

// Deprecated: Use [clienttest.Case].
type Case = clienttest.Case

// Deprecated: Use [clienttest.Harness].
type Harness = clienttest.Harness

// Deprecated: Use [clienttest.Cases].
func Cases() []Case { return clienttest.Cases() }

// Deprecated: Use [clienttest.Run].
func Run(t *testing.T, h Harness) { clienttest.Run(t, h) }
