package filelock_test

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/drivers/machine"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file tests the default directory in /var/tmp. It uses models of systemd's mounts and of cleaners, and creates
// nothing there.

func TestPrivateTemporaryDirectoryIsRefused(t *testing.T) {
	const tmpfs = 0x01021994
	machine.SharedFileSystems[tmpfs] = "NFS"
	defer delete(machine.SharedFileSystems, tmpfs)
	t.Setenv("XDG_STATE_HOME", "/dev/shm/state")

	own := "/var/tmp/pawl-" + strconv.Itoa(os.Geteuid())
	mount := func(root, at string) string { return "71 25 8:1 " + root + " " + at + " rw - ext4 /dev/sda1 rw\n" }
	private := mount("/var/tmp/systemd-private-4f1c-backup.service-Xb2k/tmp", "/var/tmp")
	for name, c := range map[string]struct {
		mounts  string
		refused bool
	}{
		"no mount":                  {"", false},
		"a partition":               {mount("/", "/var/tmp"), false},
		"a subvolume":               {mount("/@var-tmp", "/var/tmp"), false},
		"PrivateTmp=yes":            {private, true},
		"on a partition":            {mount("/", "/var/tmp") + mount("/systemd-private-4f1c-a.service-X/tmp", "/var/tmp"), true},
		"PrivateTmp=disconnected":   {"71 25 0:52 /var-tmp /var/tmp rw shared:9 - tmpfs tmpfs rw\n", true},
		"a disk's directory":        {mount("/var-tmp", "/var/tmp"), false},
		"shared through BindPaths=": {private + mount(own, own), false},
	} {
		filelock.SetMounts(t, mount("/", "/")+c.mounts)
		dir, err := filelock.Default()
		switch {
		case !c.refused && (dir != own || err != nil):
			t.Errorf("%s: got %q, %v, want %q", name, dir, err, own)
		case c.refused && (!errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), "StateDirectory=")):
			t.Errorf("%s%s: got %q, %v, want a refusal", testkit.ViolationIf(err == nil), name, dir, err)
		}
	}

	newHome(t)
	filelock.SetMounts(t, private)
	hold(t, openDefault(t, ""), "a user with a home")
}

// age makes all files of dir a month old.
func age(t *testing.T, dir string) {
	then := time.Now().AddDate(0, -1, 0)
	for _, name := range files(t, dir, "*") {
		must(t, os.Chtimes(filepath.Join(dir, filepath.Base(name)), then, then))
	}
}

// clean deletes the files of dir that are older than a day, unless spares accepts their mode.
func clean(t *testing.T, dir string, spares func(os.FileMode) bool) {
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, e := range entries {
		info, err := e.Info()
		must(t, err)
		if time.Since(info.ModTime()) > 24*time.Hour && !spares(info.Mode()) {
			must(t, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
}

func TestLongHoldSurvivesACleaner(t *testing.T) {
	dir := t.TempDir()
	holder := open(t, dir)
	defer holder.Close()
	h := hold(t, holder, "backup")

	age(t, dir)
	must(t, holder.Renew(t.Context(), []driver.Hold{h})[0])
	clean(t, dir, func(os.FileMode) bool { return false })

	other := open(t, dir)
	defer other.Close()
	if err := try(other, "backup", "b:1"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa held lock after the cleaning: %v", testkit.ViolationIf(err == nil), err)
	}
	must(t, holder.Renew(t.Context(), []driver.Hold{h})[0])
}

// systemd-tmpfiles spares files with the sticky bit.
func TestResultsSurviveTmpfiles(t *testing.T) {
	modes := []uint32{0o700}
	if os.Geteuid() == 0 { // only root can create a shared directory
		modes = append(modes, 0o2770)
	}
	for _, mode := range modes {
		dir := t.TempDir()
		must(t, syscall.Chmod(dir, mode))
		earlier := open(t, dir)
		must(t, earlier.PutResult(t.Context(), "history", []byte("1"), time.Hour))
		earlier.Close()
		for _, name := range []string{"door", "lock-history"} { // Older versions do not set the bit.
			must(t, syscall.Chmod(filepath.Join(dir, name), mode&0o660))
		}

		d := open(t, dir)
		defer d.Close()
		for _, name := range []string{"history", "tick"} {
			must(t, d.PutResult(t.Context(), name, []byte("2"), time.Hour))
		}
		age(t, dir)
		clean(t, dir, func(m os.FileMode) bool { return m&os.ModeSticky != 0 })

		for _, name := range []string{"history", "tick"} {
			if _, err := d.Result(t.Context(), name); err != nil {
				t.Errorf("VIOLATION: mode %o: the result %q after the cleaning: %v", mode, name, err)
			}
		}
	}
}
