package cronlock_test

import (
	"os"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestMain(m *testing.M) {
	if _, isChild := os.LookupEnv("TEST_WANT"); !isChild { // TestLocalZoneMustBeKnown gives its processes their zones.
		testkit.UseFarZone()
	}
	m.Run()
}
