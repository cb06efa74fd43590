package cronlock_test

import (
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
)

// Package time reads TZ once, so each value needs a process.
func TestLocalZoneMustBeKnown(t *testing.T) {
	if want, isChild := os.LookupEnv("TEST_WANT"); isChild {
		if want == "replaced" {
			time.Local = time.UTC
		}
		if _, err := cronlock.Parse("CRON_TZ=Local 0 3 * * *"); errors.Is(err, pawl.ErrInvalid) != (want == "refused") {
			t.Errorf("got %v, want it %s", err, want)
		}
		if _, err := cronlock.Parse("0 3 * * *"); err != nil {
			t.Errorf("without the local zone: %v", err)
		}
		return
	}

	for zone, want := range map[string]string{
		"Europe/Berln": "refused", "CST-8": "refused", "UTC+8": "refused", "/missing/Tokyo": "refused", "Nowhere": "replaced",
		"Asia/Tokyo": "accepted", "": "accepted", "UTC": "accepted", "UTC0": "accepted", ":/etc/localtime": "accepted",
		// These cannot be loaded, like all names in an image without zone files.
		"Missing/UTC": "accepted", "Missing/GMT": "accepted", "/missing/Etc/UTC": "accepted", "utc": "accepted",
	} {
		child := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		child.Env = append(os.Environ(), "TZ="+zone, "TEST_WANT="+want)
		if output, err := child.CombinedOutput(); err != nil {
			t.Errorf("TZ=%s: %v\n%s", zone, err, output)
		}
	}
}
