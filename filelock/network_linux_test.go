package filelock_test

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/drivers/machine"
)

// Two machines would both get the lock.
func TestNetworkDirectory(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "pawl-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	const tmpfs = 0x01021994
	machine.SharedFileSystems[tmpfs] = "NFS"
	defer delete(machine.SharedFileSystems, tmpfs)
	if _, err := filelock.Open(dir, nil); !errors.Is(err, driver.ErrInvalid) ||
		!strings.Contains(err.Error(), "(NFS)") {
		t.Errorf("got %v, want ErrInvalid", err)
	}
	own := "/var/tmp/pawl-" + strconv.Itoa(os.Geteuid())
	t.Setenv("XDG_STATE_HOME", filepath.Join(dir, "not", "there"))
	if got, err := filelock.Default(); got != own || err != nil {
		t.Errorf("a state directory on a network: %q, %v, want %q", got, err, own)
	}
}
