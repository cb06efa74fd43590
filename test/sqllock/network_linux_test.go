package sqlite_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/machine"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// A tmpfs stands in for each file system, since a test cannot mount those.
func TestNoFileIsCreatedOnANetwork(t *testing.T) {
	const tmpfs, nfs, smb, ceph, fuse, plan9 = 0x01021994, 0x6969, 0xFE534D42, 0x00C36400, 0x65735546, 0x01021997
	defer delete(machine.SharedFileSystems, tmpfs)

	for magic, refused := range map[uint32]bool{nfs: true, smb: true, ceph: true, fuse: false, plan9: false} {
		name := machine.SharedFileSystems[magic]
		machine.SharedFileSystems[tmpfs] = name
		dir, err := os.MkdirTemp("/dev/shm", "pawl-")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		file := filepath.Join(dir, "locks.db")

		if refused {
			_, err := sqllock.Open(t.Context(), "sqlite://"+file, nil)
			testkit.WantClass(t, "a new file on "+name, err, driver.ErrInvalid, name, "local disk", "empty file")
			if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("on %s, the file was created: %v", name, err)
			}
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		d, err := sqllock.Open(t.Context(), "sqlite://"+file, nil)
		if err != nil {
			t.Fatalf("on %s: %v", name, err)
		}
		hold(t, d, driver.Exclusive, "x")
		d.Close()
	}
}
