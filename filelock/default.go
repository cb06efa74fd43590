//go:build linux || darwin || freebsd

package filelock

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/pawl-lock/pawl/driver"
)

// This file chooses the default directory. A user's shell may have XDG_STATE_HOME, while cron and services do not. Both
// paths select locks, so neither can be given up: a symbolic link makes them one directory.

// Default returns the lock directory of this user on this machine, which pawl run uses: pawl/locks in $XDG_STATE_HOME
// or ~/.local/state. If that is on a network file system, or there is no home, it is /var/tmp/pawl-UID. Default creates
// the parent directories, and waits while another process does that.
//
// If $XDG_STATE_HOME is another directory in the home, Default joins the two paths by a symbolic link, so that processes
// without the variable have the same locks. It returns ErrInvalid if both directories exist already, or if it needs
// /var/tmp and systemd has made that private.
//
// The result does not depend on whether the home is writable: otherwise two processes of one user could use different
// directories and hold the same lock.
func Default() (string, error) {
	dir, usual := defaultPaths()
	if dir == "" {
		return temporaryPath()
	}

	if shared := cmp.Or(usual, dir); !exists(dir) || !exists(shared) {
		unlock := lockParent(shared)
		defer unlock()
	}
	if err := prepare(dir); err != nil {
		return "", fmt.Errorf("filelock: no directory for the locks of this machine: %w", markDenied(err))
	}
	if usual == "" {
		return dir, nil
	}

	join(dir, usual)
	if err := checkJoined(dir, usual); err != nil {
		return "", err
	}
	return dir, nil
}

// DefaultPath returns a path of the same directory as [Default], or the same ErrInvalid, but creates nothing.
func DefaultPath() (string, error) {
	dir, usual := defaultPaths()
	switch {
	case dir == "":
		return temporaryPath()
	case usual == "":
		return dir, nil
	case !exists(dir) && isUsable(usual): // Default would link them.
		return usual, nil
	}

	if err := checkJoined(dir, usual); err != nil {
		return "", err
	}
	return dir, nil
}

// defaultPaths returns the lock directory in this process's state directory, or "" if it has no local one. usual is that
// of the user's processes without XDG_STATE_HOME, if it is another path that must have the same locks, and otherwise "".
func defaultPaths() (dir, usual string) {
	home := home()
	if home != "" {
		usual = locksIn(filepath.Join(home, ".local", "state"))
	}
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) || ownedByOtherUser(state) { // the specification wants relative ones ignored
		return usual, ""
	}

	// A state directory outside the home, or a temporary one as tests have it, is meant to have its own locks.
	dir = locksIn(state)
	isTemporary := isWithin(state, os.TempDir()) && isWithin(os.TempDir(), home)
	if dir == usual || !isWithin(state, home) || isTemporary {
		return dir, ""
	}
	return dir, usual
}

// locksIn returns the lock directory in a state directory, or "" if that is on a network file system.
func locksIn(state string) string {
	if networkFileSystem(existingAncestor(state)) != "" {
		return ""
	}
	return filepath.Join(state, "pawl", "locks")
}

// isWithin reports whether path is dir or below it. Nothing is below "/", which is the home of some users who have none.
func isWithin(path, dir string) bool {
	return strings.HasPrefix(filepath.Clean(path)+"/", filepath.Clean(dir)+"/")
}

// temporaryPath returns the lock directory of a user without a local state directory.
func temporaryPath() (string, error) {
	dir := "/var/tmp/pawl-" + strconv.Itoa(os.Geteuid())
	if isInPrivateTmp(dir) {
		return "", fmt.Errorf("filelock: %w default directory: this user has no home on a local disk, and PrivateTmp= "+
			"hides %s from the user's other processes: name one directory in all of them, such as that of the "+
			"service's StateDirectory=", driver.ErrInvalid, dir)
	}
	return dir, nil
}

// lockParent creates the parent of dir and waits for a flock(2) on it. Without that, one process could delete a dangling
// link whose target another has just created. It reports no error, since the directory may be unusable, as in join.
func lockParent(dir string) (unlock func()) {
	parent := filepath.Dir(dir)
	os.MkdirAll(parent, 0o700)
	if _, err := resolveTrusted(dir); errors.Is(err, driver.ErrDenied) { // Another user could hold the lock.
		return func() {}
	}
	fd, err := syscall.Open(parent, syscall.O_RDONLY|syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return func() {}
	}

	for syscall.Flock(fd, syscall.LOCK_EX) == syscall.EINTR {
	}
	return func() { syscall.Close(fd) }
}

// prepare creates the parents of dir. If dir is a link whose target not even Open can create, it deletes the link.
func prepare(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	if _, err := resolveTrusted(dir); errors.Is(err, fs.ErrNotExist) {
		syscall.Unlink(dir) // It never deletes a directory. If it fails, so does Open.
	}
	return nil
}

// join makes the missing one of two directories a link to the other. If both are missing, usual becomes the directory,
// because a process without the variable may create it at any moment.
//
// It reports no error. The variable may be set because usual cannot be used, and the caller checks what has resulted.
func join(dir, usual string) {
	if prepare(usual) != nil {
		return
	}
	if !exists(dir) {
		openDirectory(usual, createIfMissing)
	}

	switch {
	case !exists(dir) && isUsable(usual):
		link(dir, usual)
	case !exists(usual) && isUsable(dir):
		link(usual, dir)
	}
}

// link creates a symbolic link to target at path, where it replaces a dangling one. The link is relative, so that it
// still works if the home is moved or mounted elsewhere.
func link(path, target string) {
	from, err1 := filepath.EvalSymlinks(filepath.Dir(path))
	to, err2 := filepath.EvalSymlinks(filepath.Dir(target))
	relative, err3 := filepath.Rel(from, filepath.Join(to, filepath.Base(target)))
	if errors.Join(err1, err2, err3) != nil {
		return
	}

	err := os.Symlink(relative, path)
	if errors.Is(err, fs.ErrExist) && !exists(path) {
		syscall.Unlink(path)
		os.Symlink(relative, path)
	}
}

// checkJoined refuses dir if the user's processes without XDG_STATE_HOME can lock in another directory.
func checkJoined(dir, usual string) error {
	own, err1 := os.Stat(dir)
	other, err2 := os.Stat(usual)
	if err1 != nil || err2 != nil || os.SameFile(own, other) || !isUsable(usual) {
		return nil
	}
	return fmt.Errorf("filelock: %w default directory: XDG_STATE_HOME selects %s, but this user's processes without "+
		"that variable, such as cron jobs, have other locks in %s: while no lock is held, delete the one whose results "+
		"and job histories you do not need, and pawl replaces it with a link to the other", driver.ErrInvalid, dir, usual)
}

// exists is false for a dangling link.
func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// isUsable reports whether dir exists and Open accepts it.
func isUsable(dir string) bool {
	_, err := openDirectory(dir, failIfMissing)
	return err == nil
}

// home returns $HOME, or else the home in the user database. A system service has no $HOME, but must find the same
// directory as the user's cron jobs.
func home() string {
	if dir := os.Getenv("HOME"); filepath.IsAbs(dir) && !ownedByOtherUser(dir) {
		return dir
	}
	if u, err := user.Current(); err == nil && filepath.IsAbs(u.HomeDir) {
		if _, err := os.Stat(u.HomeDir); err == nil {
			return u.HomeDir
		}
	}
	return ""
}

// ownedByOtherUser reports whether root was given another user's home, as sudo does on some systems. That user could
// redirect root anywhere.
func ownedByOtherUser(dir string) bool {
	info, err := os.Stat(existingAncestor(dir))
	return os.Geteuid() == 0 && err == nil && ownerOf(info) != 0
}
