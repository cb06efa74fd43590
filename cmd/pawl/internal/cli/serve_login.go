package cli

// This file has the login of pawl serve. It follows the password file, and keeps no earlier version of it in force.
//
// A file that is being replaced may be missing, empty or half written for a moment. So a login that the file lacks is
// refused only once that has not changed for settleTime. Until then the request waits.

import (
	"bytes"
	"context"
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
	"github.com/pawl-lock/pawl/internal/task"
)

// logins are the users of a file as htpasswd -B writes it, with their hashes.
type logins map[string]string

// hashLength is that of every bcrypt hash. bcrypt.Cost accepts one that lacks its last character.
const hashLength = 60

// parseLogins returns the users of the valid lines, and an error if there are other lines.
func parseLogins(text []byte, file string) (users logins, err error) {
	users = logins{}
	for i, line := range textfile.Lines(text) {
		line = textfile.Unquote(line)
		if line == "" || line[0] == '#' {
			continue
		}
		user, hash, _ := strings.Cut(line, ":")
		if _, bad := bcrypt.Cost([]byte(hash)); bad == nil && user != "" && len(hash) >= hashLength {
			users[user] = hash
			continue
		}
		if err == nil {
			err = fmt.Errorf("line %d of %s is not USER:HASH with bcrypt, as 'htpasswd -B' writes it", i+1, file)
		}
	}
	return users, err
}

const (
	settleTime = 3 * time.Second
	settlePoll = 20 * time.Millisecond
)

// loginVersion is the result of a read of the file.
type loginVersion struct {
	text    []byte
	unread  error  // why there is no text
	users   logins // of its valid lines
	invalid error  // about its first other line

	noticed time.Time // when a read first had this result; zero for the one at the start
	warning sync.Once
}

func (v *loginVersion) isSettled() bool { return time.Since(v.noticed) >= settleTime }

// warn logs what is wrong with the file, if anything is.
func (v *loginVersion) warn(log *slog.Logger) {
	switch {
	case v.unread != nil:
		log.Warn(fmt.Sprint("pawl: --auth-file: nobody can log in until the file is restored: ", v.unread))
	case v.invalid != nil:
		log.Warn(fmt.Sprint("pawl: --auth-file: a line is ignored: ", v.invalid))
	case len(v.users) == 0:
		log.Warn("pawl: --auth-file: it has no users, so nobody can log in")
	}
}

// loginFile is the file of --auth-file. It is safe for concurrent use.
type loginFile struct {
	path    string
	regular bool // a pipe can be read only once
	log     *slog.Logger
	latest  atomic.Pointer[loginVersion]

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
	f.latest.Store(&loginVersion{text: text, users: users})
	return f, nil
}

// read returns the file as it is now. The result is the same pointer for as long as the file does not change.
func (f *loginFile) read() *loginVersion {
	v := f.latest.Load()
	if !f.regular {
		return v
	}

	text, err := textfile.Read(f.path)
	if !bytes.Equal(text, v.text) || (err == nil) != (v.unread == nil) {
		v = &loginVersion{text: text, unread: err, noticed: time.Now()}
		v.users, v.invalid = parseLogins(text, f.path)
		f.latest.Store(v)
	}
	if v.isSettled() {
		v.warning.Do(func() { v.warn(f.log) })
	}
	return v
}

// admits reports whether the file has the login of r. After a change of the file, it may wait for a few seconds.
func (f *loginFile) admits(r *http.Request) bool {
	user, password, ok := r.BasicAuth()
	if !ok {
		return false
	}

	deadline := time.Now().Add(2 * settleTime) // for a file that keeps changing
	var checked *loginVersion
	for {
		v := f.read()
		isSettled := v.isSettled() // This is first, since the file may change while bcrypt runs.
		if v != checked && f.verify(r.Context(), v.users, user, password) {
			return true
		}
		checked = v
		if isSettled || time.Now().After(deadline) || !task.Sleep(r.Context(), settlePoll) {
			return false
		}
	}
}

// verify reports whether users has that login.
func (f *loginFile) verify(ctx context.Context, users logins, user, password string) bool {
	hash, known := users[user]
	key := sha256.Sum256([]byte(hash + "\x00" + password))
	if _, ok := f.verified.Load(key); ok && known {
		return true
	}

	select {
	case f.busy <- struct{}{}:
		defer func() { <-f.busy }()
	case <-ctx.Done():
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
			f.refuse(w, r)
			return
		}
		next.ServeHTTP(streamGuard{w, func() bool { return f.admits(r) }}, r)
	})
}

// refuse responds to a request without a valid login.
func (f *loginFile) refuse(w http.ResponseWriter, r *http.Request) {
	switch _, _, hasLogin := r.BasicAuth(); {
	case hasLogin && f.latest.Load().unread != nil:
		http.Error(w, "Nobody can log in, because the server cannot read its password file. Restore the file of --auth-file.",
			http.StatusServiceUnavailable)
	case hasLogin && r.Header.Get("Accept") == "text/event-stream":
		// An open page reconnects every few seconds. After each 401, the browser would prompt for a password.
		http.Error(w, "Your login is no longer valid. Reload the page to log in.", http.StatusForbidden)
	default:
		w.Header().Set("WWW-Authenticate", `Basic realm="pawl", charset="UTF-8"`)
		http.Error(w, "Please log in.", http.StatusUnauthorized)
	}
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
