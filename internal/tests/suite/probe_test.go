package suite

import (
	"os"
	"os/exec"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

func TestProbeInspectsTheDriver(t *testing.T) {
	open := func(testing.TB) driver.Driver { return memlock.New() }
	inspected, ok := Probe(t, synctest.Test, open, func(driver.Driver) bool { return true })
	if !inspected || !ok {
		t.Errorf("got %v, %v", inspected, ok)
	}
}

// Otherwise a run of one area would leave out every case that needs an optional interface.
func TestProbeIgnoresTheSelectionOfSubtests(t *testing.T) {
	out, err := exec.Command(os.Args[0], "-test.run=^TestProbeInspectsTheDriver$/inspect").CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
