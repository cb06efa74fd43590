//go:build linux || darwin || freebsd

package filelock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/pawl-lock/pawl/driver"
)

// folder is a folder that only those can write to who may.
type folder struct {
	dir  string // without links
	mode uint32 // of the files in it
	user int    // who this process is
}

func openFolder(dir string) (f folder, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return f, err
	}
	if dir, err = resolveTrusted(dir); err != nil {
		return f, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return f, err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return f, err
	}
	f = folder{dir: dir, mode: 0o600, user: os.Geteuid()}
	mode, owner := info.Mode(), ownerOf(info)
	shared := isShared(info)
	if shared {
		f.mode = 0o660
	}
	const toShare = "To share locks, root makes a folder for a group: install -d -o root -g GROUP -m 2770 FOLDER"
	switch kind := network(dir); {
	case kind != "":
		return f, fmt.Errorf("%w folder: several machines can share %s (%s), and a lock would hold on one of them "+
			"only: choose a folder on a local disk, or a server that all machines reach", driver.ErrInvalid, dir, kind)
	case !info.IsDir():
		return f, fmt.Errorf("%w: %s is no folder", driver.ErrInvalid, dir)
	case mode&worldWritable != 0:
		return f, fmt.Errorf("%w: anybody may write to %s, and so take and free its locks: chmod o-w it, "+
			"or choose another folder", driver.ErrDenied, dir)
	case !shared && owner != f.user:
		return f, fmt.Errorf("%w: %s belongs to user %d, and this is user %d: "+
			"each user needs a folder of their own. %s", driver.ErrDenied, dir, owner, f.user, toShare)
	case !shared && mode&groupWritable != 0:
		return f, fmt.Errorf("%w: the group of %s may write to it, and so take and free your locks: chmod g-w it. %s",
			driver.ErrDenied, dir, toShare)
	}
	return f, nil
}

func (f folder) path(name string) string { return f.dir + "/" + name }

// open opens a file of the folder, which must be one that a store has made: no link, and nobody else's.
func (f folder) open(name string, flags int) (*os.File, error) {
	path := f.path(name)
	fd, err := syscall.Open(path, flags|syscall.O_NOFOLLOW|syscall.O_CLOEXEC, f.mode)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	var st syscall.Stat_t
	if err = syscall.Fstat(fd, &st); err == nil {
		kind := uint32(st.Mode) & syscall.S_IFMT
		shared, mine := f.mode == 0o660, int(st.Uid) == f.user
		switch {
		case kind != syscall.S_IFREG && kind != syscall.S_IFIFO || st.Nlink > 1 || !shared && !mine:
			err = errors.New("it is not a file that pawl made: delete it")
		case shared && mine && uint32(st.Mode)&0o777 != f.mode: // whatever the umask is
			err = syscall.Fchmod(fd, f.mode)
		}
	}
	if err != nil {
		syscall.Close(fd)
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// Default returns the folder of the locks of this user on this machine, which pawl run uses: pawl/locks in
// $XDG_STATE_HOME or ~/.local/state. If that is on a network, or there is no home, it is /var/tmp/pawl-UID. Folders
// above it are made.
//
// It does not depend on whether the home can be written to: then two processes of one user could have two folders, and
// the same lock.
func Default() (string, error) {
	base := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(base) || anothers(base) { // the specification wants relative ones ignored
		if base = home(); base != "" {
			base = filepath.Join(base, ".local", "state")
		}
	}
	if base == "" || network(existing(base)) != "" {
		return "/var/tmp/pawl-" + strconv.Itoa(os.Geteuid()), nil
	}
	if err := os.MkdirAll(filepath.Join(base, "pawl"), 0o700); err != nil {
		return "", fmt.Errorf("filelock: no folder for the locks of this machine: %w", err)
	}
	return filepath.Join(base, "pawl", "locks"), nil
}

// home is $HOME, or what the system says of a user without one: a service of the system has none where the same user's
// cron jobs do.
func home() string {
	if dir := os.Getenv("HOME"); filepath.IsAbs(dir) && !anothers(dir) {
		return dir
	}
	if u, err := user.Current(); err == nil && filepath.IsAbs(u.HomeDir) {
		if _, err := os.Stat(u.HomeDir); err == nil {
			return u.HomeDir
		}
	}
	return ""
}

// anothers reports whether root was given the home of somebody else, as sudo does on some systems: that user could lead
// root anywhere.
func anothers(dir string) bool {
	info, err := os.Stat(existing(dir))
	return os.Geteuid() == 0 && err == nil && ownerOf(info) != 0
}

// existing returns the innermost folder of a path that exists.
func existing(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}
