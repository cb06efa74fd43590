package page

import (
	"os"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// TestMain chooses a zone whose date differs from UTC's. These tests run in real time, so that depends on the hour.
func TestMain(m *testing.M) {
	testkit.UseFarZone()
	if time.Now().UTC().Hour() >= 12 {
		time.Local = time.FixedZone("+14", 14*60*60)
		os.Setenv("TZ", "Etc/GMT-14")
	}
	m.Run()
}
