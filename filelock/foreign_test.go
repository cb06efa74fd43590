//go:build linux || darwin || freebsd

package filelock_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
)

// The first use of a directory, like the first after a reboot, deletes what earlier processes have left.
func TestFilesOfAnApplicationAreKept(t *testing.T) {
	dir := t.TempDir()
	planted := map[string]string{
		"pipe-report.csv":                 "a,b\n",
		"pipe-" + strings.Repeat("A", 26): "named like a FIFO of pawl's",
		"lock-notes.txt":                  "a text that is longer than the pointer of a record\n",
		"lock-pid":                        "4711\n",
		"lock-numbers":                    "32 4" + strings.Repeat(" ", 28) + "text",
		"lock-flock":                      "",
		"lock-image":                      strings.Repeat("\x00", 64) + "data",
	}
	for name, text := range planted {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	fifo := filepath.Join(dir, "pipe-jobs")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}

	d := open(t, dir)
	if err := d.Release(t.Context(), hold(t, d, "x"), driver.End{}); err != nil {
		t.Fatal(err)
	}
	if err := try(d, "pid", "a:2"); err == nil {
		t.Error("VIOLATION: a name whose file is an application's was acquired")
	}
	for range d.List(t.Context(), "") {
	}
	d.Close() // It sweeps.

	for name, want := range planted {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != want {
			t.Errorf("VIOLATION: %s is now %q, %v", name, got, err)
		}
	}
	if _, err := os.Lstat(fifo); err != nil {
		t.Errorf("VIOLATION: %v", err)
	}
}

func TestLockFileOfAnApplicationIsRefused(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "door")
	const text = "1234 is the code\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := filelock.Open(dir, nil)
	if err == nil {
		try(d, "x", "a:1")
		d.Close()
	}
	if !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("Open: got %v, want ErrInvalid", err)
	}
	if got, err := os.ReadFile(file); string(got) != text {
		t.Errorf("VIOLATION: the file is now %q, %v", got, err)
	}
}
