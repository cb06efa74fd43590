//go:build linux || darwin || freebsd

package filelock_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func TestMissingPermissionDeniesOpen(t *testing.T) {
	testkit.Unprivileged(t, func(t *testing.T) {
		for _, c := range []struct {
			name, path string
			mode       os.FileMode
			dir        string
			readOnly   bool
		}{
			{name: "an unwritable parent", path: ".", mode: 0o500, dir: "new"},
			{name: "an unwritable directory", path: "empty", mode: 0o500, dir: "empty"},
			{name: "an unreadable lock file", path: "used/door", dir: "used"},
			{name: "a closed parent", path: ".", dir: "used"},
			{name: "a closed parent, read-only", path: ".", dir: "used", readOnly: true},
		} {
			t.Run(c.name, func(t *testing.T) {
				base := t.TempDir()
				open(t, filepath.Join(base, "used")).Close()
				if err := os.Mkdir(filepath.Join(base, "empty"), 0o700); err != nil {
					t.Fatal(err)
				}
				testkit.Chmod(t, filepath.Join(base, c.path), c.mode)

				_, err := filelock.Open(filepath.Join(base, c.dir), &filelock.Options{ReadOnly: c.readOnly})
				testkit.WantClass(t, "Open", err, pawl.ErrDenied, base, "choose another directory")
				if !errors.Is(err, fs.ErrPermission) {
					t.Errorf("%v does not match its cause", err)
				}
			})
		}
	})
}

func TestMissingPermissionDeniesDefault(t *testing.T) {
	testkit.Unprivileged(t, func(t *testing.T) {
		state := t.TempDir()
		t.Setenv("XDG_STATE_HOME", state)
		testkit.Chmod(t, state, 0o500)

		_, err := filelock.Default()
		testkit.WantClass(t, "Default", err, pawl.ErrDenied, state)
	})
}

func TestMissingPermissionDeniesTheFirstCall(t *testing.T) {
	testkit.Unprivileged(t, func(t *testing.T) {
		dir := t.TempDir()
		writer := pawl.New(open(t, dir))
		defer writer.Close()
		readOnly, err := filelock.Open(dir, &filelock.Options{ReadOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		reader := pawl.New(readOnly)
		defer reader.Close()

		testkit.Chmod(t, dir, 0o500)
		_, err = writer.Mutex("a").TryLock(t.Context())
		testkit.WantClass(t, "TryLock", err, pawl.ErrDenied)

		testkit.Chmod(t, dir, 0)
		_, err = reader.Inspect(t.Context(), "a")
		testkit.WantClass(t, "Inspect", err, pawl.ErrDenied)
		for _, err = range reader.List(t.Context(), "") {
		}
		testkit.WantClass(t, "List", err, pawl.ErrDenied)
	})
}

func TestLackOfDescriptorsIsNoDenial(t *testing.T) {
	testkit.Unprivileged(t, func(t *testing.T) {
		dir := t.TempDir()
		locks := pawl.New(open(t, dir))
		defer locks.Close()

		var openErr, lockErr error
		testkit.WithoutDescriptors(t, func() {
			_, openErr = filelock.Open(dir, nil)
			_, lockErr = locks.Mutex("a").TryLock(t.Context())
		})

		if !errors.Is(openErr, syscall.EMFILE) || errors.Is(openErr, pawl.ErrDenied) {
			t.Errorf("Open: got %v, want EMFILE and no denial", openErr)
		}
		testkit.WantClass(t, "TryLock", lockErr, pawl.ErrUnavailable)
	})
}
