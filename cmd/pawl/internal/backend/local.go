package backend

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/pawl-lock/pawl/filelock"
)

// This file has the backends that need no configuration: lock files, and on Windows, which has none, a SQLite file.

// system is runtime.GOOS, except in tests.
var system = runtime.GOOS

// Local returns the URL of the default backend, which is for this user on this machine. It creates nothing.
func Local() (URL, error) {
	path, kind := filelock.DefaultPath, "file"
	if system == "windows" {
		path, kind = windowsDatabase, "sqlite"
	}
	where, err := path()
	if err != nil {
		return URL{}, fmt.Errorf("%w (--backend or PAWL_BACKEND selects another backend)", err)
	}
	return URL{Text: pathURL(kind, where).String(), Kind: kind}, nil
}

// isDefaultDirectory reports whether dir is a path of the default lock directory, which has two with XDG_STATE_HOME. If
// that directory is refused, it returns false: whoever names a directory has chosen it.
func isDefaultDirectory(dir string) bool {
	path, err := filelock.DefaultPath()
	if err != nil {
		return false
	}
	state := os.Getenv("XDG_STATE_HOME")
	return dir == path || filepath.IsAbs(state) && dir == filepath.Join(state, "pawl", "locks")
}

// Temporary returns the URL of a backend of the default kind in dir, which exists.
func Temporary(dir string) string {
	if system == "windows" {
		return pathURL("sqlite", filepath.Join(dir, "locks.db")).String()
	}
	return pathURL("file", filepath.Join(dir, "locks")).String()
}

// pathURL returns the URL of an absolute path. A drive letter follows a slash, as in sqlite:///C:/locks.db.
func pathURL(scheme, path string) *url.URL {
	return &url.URL{Scheme: scheme, Path: "/" + strings.TrimPrefix(filepath.ToSlash(path), "/")}
}

// windowsDatabase returns the default database on Windows. The path selects the locks, so it must never change.
func windowsDatabase() (string, error) {
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) { // the specification wants relative ones ignored
		state = os.Getenv("LOCALAPPDATA")
	}
	if state == "" {
		home, err := os.UserHomeDir()
		if err != nil || !filepath.IsAbs(home) {
			return "", errors.New("there is no directory for the locks of this machine: LOCALAPPDATA is not set")
		}
		state = filepath.Join(home, ".local", "state")
	}
	return filepath.Abs(filepath.Join(state, "pawl", "locks.db"))
}

// prepareDatabase creates the directory of the default database if u names that. For a command that only reads, it
// returns errNoDirectory instead.
func prepareDatabase(u URL, mode openMode) error {
	if system != "windows" {
		return nil
	}
	file, err := windowsDatabase()
	if err != nil || u.Text != pathURL("sqlite", file).String() {
		return nil
	}
	if mode == createMissing {
		return os.MkdirAll(filepath.Dir(file), 0o700)
	}
	if _, err := os.Stat(filepath.Dir(file)); errors.Is(err, fs.ErrNotExist) {
		return errNoDirectory
	}
	return nil
}
