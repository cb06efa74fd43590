//go:build linux || darwin || freebsd

package filelock_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A directory is for those who may write to it, and is refused if they are more than one user, unless root wants it so.
func TestWhoseDirectory(t *testing.T) {
	me, root := os.Geteuid(), os.Geteuid() == 0
	for _, c := range []struct {
		mode  uint32
		owner int
		err   error
		says  string
		file  os.FileMode // of the files made in it
	}{
		{0o700, me, nil, "", 0o600},
		{0o755, me, nil, "", 0o600},
		{0o777, me, driver.ErrDenied, "anybody may write", 0},
		{0o1777, me, driver.ErrDenied, "anybody may write", 0},
		{0o770, me, driver.ErrDenied, "the group of", 0},
		{0o700, 4242, driver.ErrDenied, "belongs to user 4242", 0},
		{0o2770, 4242, driver.ErrDenied, "belongs to user 4242", 0},
		{0o2770, 0, nil, "", 0o660},
		{0o2777, 0, driver.ErrDenied, "anybody may write", 0},
	} {
		if c.owner != me && !root {
			continue // only root can give a directory away
		}
		dir := t.TempDir()
		if err := errors.Join(os.Chown(dir, c.owner, -1), syscall.Chmod(dir, c.mode)); err != nil {
			t.Fatal(err)
		}
		d, err := filelock.Open(dir, nil)
		if !errors.Is(err, c.err) || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("mode %o of user %d: %v, want %v, %q", c.mode, c.owner, err, c.err, c.says)
		}
		if err != nil {
			continue
		}
		hold(t, d, "x")
		for _, name := range []string{"door", "lock-x", filepath.Base(d.Name())} {
			if i, err := os.Lstat(filepath.Join(dir, name)); err != nil || i.Mode().Perm() != c.file {
				t.Errorf("mode %o: %s is %v, %v, want mode %o", c.mode, name, i.Mode(), err, c.file)
			}
		}
		d.Close()
	}
}

// Nobody else can put another directory in the place of the one that is meant.
func TestPathToTheDirectory(t *testing.T) {
	base := t.TempDir()
	open, precious := filepath.Join(base, "open"), filepath.Join(base, "precious")
	if err := errors.Join(os.Mkdir(open, 0o700), os.Mkdir(precious, 0o700), syscall.Chmod(open, 0o777)); err != nil {
		t.Fatal(err)
	}
	if _, err := filelock.Open(filepath.Join(open, "locks"), nil); !errors.Is(err, driver.ErrDenied) {
		t.Errorf("below a directory that is open to all: %v", err)
	}
	link := filepath.Join(open, "link")
	if err := errors.Join(syscall.Chmod(open, 0o1777), os.Symlink(precious, link)); err != nil {
		t.Fatal(err)
	}
	d, err := filelock.Open(link, nil)
	if err != nil {
		t.Fatalf("a link of our own: %v", err)
	}
	d.Close()
	if os.Geteuid() != 0 {
		return // only root can give a link away
	}
	if err := os.Lchown(link, 4242, 4242); err != nil {
		t.Fatal(err)
	}
	if _, err := filelock.Open(link, nil); !errors.Is(err, driver.ErrDenied) {
		t.Errorf("another user's link: %v", err)
	}
}

// What somebody has put into the directory is neither followed nor changed.
func TestPlantedFiles(t *testing.T) {
	dir := t.TempDir()
	outside := filepath.Join(t.TempDir(), "precious")
	if err := os.WriteFile(outside, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	d := open(t, dir)
	defer d.Close()
	for name, plant := range map[string]error{
		"link":      os.Symlink(outside, filepath.Join(dir, "lock-link")),
		"hardlink":  os.Link(outside, filepath.Join(dir, "lock-hardlink")),
		"directory": os.Mkdir(filepath.Join(dir, "lock-directory"), 0o700),
		"dangling":  os.Symlink(outside+"2", filepath.Join(dir, "lock-dangling")),
	} {
		if plant != nil {
			t.Fatal(plant)
		}
		if err := try(d, name, "a:1"); err == nil || errors.Is(err, driver.ErrHeld) {
			t.Errorf("%s: %v, want an error", name, err)
		}
	}
	if b, err := os.ReadFile(outside); err != nil || len(b) > 0 {
		t.Errorf("VIOLATION: the file outside has %q now, %v", b, err)
	}
	if _, err := os.Lstat(outside + "2"); err == nil {
		t.Error("a file was made outside")
	}
}

func TestPlantedFilesBlockNoOtherName(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(os.Mkdir(filepath.Join(dir, "lock-directory"), 0o700), os.Symlink("x", filepath.Join(dir, "lock-link")))
	if err != nil {
		t.Fatal(err)
	}
	d := open(t, dir)
	defer d.Close()
	hold(t, d, "other")
}

func TestDefault(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_STATE_HOME", "relative")
	if got, _ := filelock.DefaultPath(); got != home+"/.local/state/pawl/locks" || len(files(t, home, "*")) > 0 {
		t.Errorf("DefaultPath returned %q, and created %q", got, files(t, home, "*"))
	}
	if got, err := filelock.Default(); got != home+"/.local/state/pawl/locks" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	t.Setenv("XDG_STATE_HOME", home+"/state")
	got, err := filelock.Default()
	if got != home+"/state/pawl/locks" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	open(t, got).Close()
	if os.Geteuid() == 0 { // sudo may leave us the environment of another user
		theirs := t.TempDir()
		if err := os.Chown(theirs, 4242, 4242); err != nil {
			t.Fatal(err)
		}
		t.Setenv("XDG_STATE_HOME", theirs+"/state")
		if got, err := filelock.Default(); got != home+"/.local/state/pawl/locks" || err != nil {
			t.Errorf("root was led to %q, %v", got, err)
		}
	}
	// A home that cannot be written to is an error: elsewhere other processes of this user would not find the lock.
	if err := os.WriteFile(home+"/file", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("XDG_STATE_HOME", home+"/file")
	if got, err := filelock.Default(); err == nil {
		t.Errorf("%q, want an error", got)
	}
}

// A user who can rename the directory, or any directory or link on the path to it, can give the next process a fresh
// one while the first still holds a lock.
func TestParentWritableByAnotherUser(t *testing.T) {
	const other = 4242
	me, myGroup := os.Geteuid(), os.Getegid()
	for _, c := range []struct {
		name     string
		mode     uint32
		uid, gid int
		refused  bool
	}{
		{"own", 0o755, me, myGroup, false},
		{"own and sticky", 0o1777, me, myGroup, false},
		{"writable by all", 0o777, me, myGroup, true},
		{"another user's", 0o755, other, other, true},
		{"another user's and sticky", 0o1777, other, other, true},
		{"writable by another group", 0o775, me, other, true},
		{"readable by another group", 0o750, me, other, false},
	} {
		if me != 0 && (c.uid != me || c.gid != myGroup) {
			continue // only root can give a directory away
		}
		base := t.TempDir()
		parent := filepath.Join(base, "parent")
		err := errors.Join(os.MkdirAll(parent+"/sub", 0o700), os.Mkdir(base+"/safe", 0o700),
			os.Symlink("../safe", parent+"/hop"), os.Symlink("parent/hop", base+"/link"),
			os.Chown(parent, c.uid, c.gid), syscall.Chmod(parent, c.mode))
		if err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{"parent/locks", "parent/sub/locks", "link", "link/locks"} {
			d, err := filelock.Open(filepath.Join(base, dir), nil)
			switch {
			case err == nil && c.refused:
				t.Errorf("VIOLATION: %s: %s was accepted, although another user can replace it", c.name, dir)
			case err != nil && (!c.refused || !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(),
				parent)):
				t.Errorf("%s: %s: %v", c.name, dir, err)
			}
			if err == nil {
				d.Close()
			}
		}
		if _, err := os.Stat(parent + "/locks"); err == nil && c.refused {
			t.Errorf("%s: the refused directory was created", c.name)
		}
	}
}

func TestReadOnly(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing", "locks")
	reader, err := filelock.Open(dir, &filelock.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	names := func() (names []string) {
		for r, err := range reader.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, r.Name)
		}
		return names
	}
	if r, err := reader.Inspect(t.Context(), "x"); err != nil || len(r.Holds) > 0 || len(names()) > 0 {
		t.Errorf("in a missing directory: %+v, %v", r, err)
	}
	if err := os.Mkdir(filepath.Dir(dir), 0o700); err != nil { // fails if the reader created it
		t.Fatal(err)
	}
	live, dead := open(t, dir), open(t, dir)
	defer live.Close()
	hold(t, live, "x")
	hold(t, dead, "y")
	dead.Die()
	before := files(t, dir, "*")
	if got := names(); !slices.Equal(got, []string{"x"}) {
		t.Errorf("listed %q, want x", got)
	}
	if err := try(reader, "z", "r:1"); !errors.Is(err, driver.ErrDenied) {
		t.Errorf("Try: %v, want ErrDenied", err)
	}
	reader.Close()
	if after := files(t, dir, "*"); !slices.Equal(before, after) {
		t.Errorf("the files changed from %q to %q", before, after)
	}
}

// A copy with hard links stops the locks. Its error must not advise deleting a lock's own file, which frees the lock.
func TestCopyWithHardLinks(t *testing.T) {
	dir := t.TempDir()
	holder, other := open(t, dir), open(t, dir)
	defer holder.Close()
	defer other.Close()
	h := hold(t, holder, "report")

	duplicate := filepath.Join(t.TempDir(), "copy")
	if out, err := exec.Command("cp", "-al", dir, duplicate).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, err := range []error{try(other, "report", "b:1"), holder.Renew(t.Context(), []driver.Hold{h})[0]} {
		if err == nil || !strings.Contains(err.Error(), "delete the copy") || strings.Contains(err.Error(), "delete it") {
			t.Errorf("beside the copy: %v, want the advice to delete the copy", err)
		}
	}

	if err := os.RemoveAll(duplicate); err != nil {
		t.Fatal(err)
	}
	if err := holder.Renew(t.Context(), []driver.Hold{h})[0]; err != nil {
		t.Errorf("a renewal after the remedy: %v", err)
	}
	if err := try(other, "report", "b:2"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa held lock after the remedy: %v", testkit.ViolationIf(err == nil), err)
	}
}
