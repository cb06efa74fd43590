package cli

// This file has the login of pawl serve. It follows the password file, so that a removed user loses access at once.

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// logins are the users of a file as htpasswd -B writes it, with their hashes.
type logins map[string]string

// hashLength is that of every bcrypt hash. bcrypt.Cost accepts one that lacks its last character.
const hashLength = 60

var errHalfWritten = errors.New("the file ends with it, so it may be half written")

// parseLogins returns the users of the valid lines, and an error if there are other lines.
func parseLogins(text []byte, file string) (users logins, err error) {
	users = logins{}
	lines := textfile.Lines(text)
	for i, line := range lines {
		line = textfile.Unquote(line)
		if line == "" || line[0] == '#' {
			continue
		}
		user, hash, _ := strings.Cut(line, ":")
		if _, bad := bcrypt.Cost([]byte(hash)); bad == nil && user != "" && len(hash) >= hashLength {
			users[user] = hash
			continue
		}

		invalid := fmt.Errorf("line %d of %s is not USER:HASH with bcrypt, as 'htpasswd -B' writes it", i+1, file)
		if i == len(lines)-1 {
			return users, fmt.Errorf("%w; %w", invalid, errHalfWritten)
		}
		if err == nil {
			err = invalid
		}
	}
	return users, err
}

// loginFile is the file of --auth-file. It is safe for concurrent use.
type loginFile struct {
	path    string
	regular bool // a pipe can be read only once
	log     *slog.Logger

	good    atomic.Pointer[logins] // the users of the last complete file
	problem atomic.Value           // the text of the last warning, or ""

	verified sync.Map      // caches correct logins, since bcrypt is slow by design
	busy     chan struct{} // bcrypt runs one at a time: guesses must not cost all processors
}

// openLogins reads the file for the first time, when it must be valid and have users.
func openLogins(path string, log *slog.Logger) (*loginFile, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	users, err := parseLogins(text, path)
	if err != nil {
		return nil, err
	}
	if len(users) == 0 {
		return nil, fmt.Errorf("%s has no users: make one with 'htpasswd -B %s USER'", path, path)
	}

	f := &loginFile{path: path, regular: textfile.IsRegular(textfile.Locate(path)), log: log, busy: make(chan struct{}, 1)}
	f.good.Store(&users)
	return f, nil
}

// A file that is rewritten in place is empty for a moment. It counts as complete if it stays so for this long.
const (
	rewriteTime = time.Second
	rewritePoll = 20 * time.Millisecond
)

// read returns the text of the file. If that has just become empty, it waits for the writer.
func (f *loginFile) read() ([]byte, error) {
	end := time.Now().Add(rewriteTime)
	for {
		text, err := textfile.Read(f.path)
		wasEmpty := len(*f.good.Load()) == 0
		if err != nil || len(text) > 0 || wasEmpty || !time.Now().Before(end) {
			return text, err
		}
		time.Sleep(rewritePoll)
	}
}

// users reads the file. While that is missing or half written, the last complete one counts. An invalid line in a
// complete file admits nobody, and does not keep the other lines from taking effect.
func (f *loginFile) users() logins {
	if !f.regular {
		return *f.good.Load()
	}

	text, err := f.read()
	var users logins
	if err == nil {
		users, err = parseLogins(text, f.path)
	}
	switch {
	case users == nil, errors.Is(err, errHalfWritten):
		f.report(fmt.Sprint("the earlier users still count: ", err))
		return *f.good.Load()
	case err != nil:
		f.report(fmt.Sprint("a line is ignored: ", err))
	case len(users) == 0:
		f.report("it has no users, so nobody can log in")
	default:
		f.report("")
	}
	f.good.Store(&users)
	return users
}

// report logs a problem of the file, once for as long as it lasts.
func (f *loginFile) report(problem string) {
	if before := f.problem.Swap(problem); problem != "" && before != problem {
		f.log.Warn("pawl: --auth-file: " + problem)
	}
}

// admits reports whether the file has the login of r now.
func (f *loginFile) admits(r *http.Request) bool {
	user, password, ok := r.BasicAuth()
	if !ok {
		return false
	}
	users := f.users()
	hash, known := users[user]
	key := sha256.Sum256([]byte(hash + "\x00" + password))
	if _, ok := f.verified.Load(key); ok && known {
		return true
	}

	select {
	case f.busy <- struct{}{}:
		defer func() { <-f.busy }()
	case <-r.Context().Done():
		return false
	}
	if !known {
		for _, hash = range users { // an unknown user takes as long as a wrong password
			break
		}
	}
	if bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) != nil || !known {
		return false
	}
	f.verified.Store(key, nil)
	return true
}

// require demands a login for every path except exactly /healthz and /readyz.
func (f *loginFile) require(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		public := r.URL.Path == "/healthz" || r.URL.Path == "/readyz"
		if !public && !f.admits(r) {
			w.Header().Set("WWW-Authenticate", `Basic realm="pawl", charset="UTF-8"`)
			http.Error(w, "Please log in.", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(streamGuard{w, func() bool { return f.admits(r) }}, r)
	})
}

// streamGuard checks the login again before each update of an event stream. A failed write ends the stream.
type streamGuard struct {
	http.ResponseWriter
	admitted func() bool
}

func (w streamGuard) Write(b []byte) (int, error) {
	if w.Header().Get("Content-Type") == "text/event-stream" && !w.admitted() {
		return 0, errors.New("the login is no longer valid")
	}
	return w.ResponseWriter.Write(b)
}

func (w streamGuard) Unwrap() http.ResponseWriter { return w.ResponseWriter }
