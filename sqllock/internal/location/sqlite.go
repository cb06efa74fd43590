package location

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

// File says how a SQLite database is opened.
type File struct {
	Create      bool          // create the file if it does not exist
	BusyTimeout time.Duration // how long a statement waits for the write lock
}

// sqlitePath returns what follows the scheme of a SQLite URL.
func sqlitePath(location string) (path string, ok bool) {
	location, _ = storeurl.Normalize(location)
	return strings.CutPrefix(location, "sqlite:")
}

// openSQLite opens a file with whichever driver the program has imported. Importing one here would add it to every
// user's build, and would panic in a program with another driver of the same name.
func openSQLite(path string, o File) (*sql.DB, string, error) {
	file, err := absoluteFile(path)
	if err != nil {
		return nil, "", bad(err)
	}
	registered := sql.Drivers()
	i := slices.IndexFunc(registered, func(name string) bool { return name == "sqlite" || name == "sqlite3" })
	if i < 0 {
		return nil, "", fmt.Errorf(`this program has no SQLite driver: add import _ "modernc.org/sqlite", `+
			"or another driver: %w", driver.ErrInvalid)
	}
	mode := "rw"
	if o.Create {
		mode = "rwc"
	}
	// github.com/mattn/go-sqlite3 has a parameter for each setting, and the other drivers have _pragma.
	params := fmt.Sprintf("mode=%s&_busy_timeout=%[2]d&_synchronous=NORMAL&_pragma=busy_timeout(%[2]d)&"+
		"_pragma=synchronous(NORMAL)", mode, o.BusyTimeout.Milliseconds())
	u := url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(file), "/"), RawQuery: params}
	db, err := sql.Open(registered[i], u.String())
	return db, file, err
}

// absoluteFile returns the file of sqlite:///absolute/path or sqlite:relative/path, given without the scheme.
func absoluteFile(path string) (string, error) {
	path, slashes := strings.CutPrefix(path, "//")
	file, err := url.PathUnescape(path)
	switch {
	case strings.ContainsAny(path, "?#"):
		return "", errors.New("a SQLite URL has no parameters; ? and # in a path are written as %3F and %23")
	case slashes && !strings.HasPrefix(path, "/"):
		return "", errors.New("a SQLite URL has no host")
	case err != nil || strings.ContainsRune(file, 0):
		return "", errors.New("its path has a NUL byte, or a % that is not written as %25")
	case file == "" || strings.HasPrefix(file, ":memory:"):
		return "", errors.New("a database in memory is not shared with other processes: use a file, or memlock")
	case strings.HasSuffix(file, "/"):
		return "", errors.New("it names a directory")
	}
	if runtime.GOOS == "windows" && len(file) > 2 && file[0] == '/' && file[2] == ':' {
		file = file[1:] // sqlite:///C:/path
	}
	return filepath.Abs(filepath.FromSlash(file))
}
