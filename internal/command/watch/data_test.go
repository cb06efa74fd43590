package watch

import (
	"testing"

	"github.com/pawl-lock/pawl"
)

// The tests of the command have the holds that a test can store on a server.
func TestHoldOfACleanupIsNoData(t *testing.T) {
	h := pawl.Holder{ID: "kept/cleanup:4ZQ7MJ2X", Label: "pawl cleanup", Token: 7}
	if MayBeData(h) {
		t.Errorf("a warning for %#v", h)
	}
}
