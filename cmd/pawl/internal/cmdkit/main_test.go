package cmdkit

import (
	"os"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestMain(m *testing.M) {
	testkit.IsolateFromClouds()
	os.Exit(m.Run())
}
