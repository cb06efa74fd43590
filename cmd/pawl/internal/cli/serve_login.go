package cli

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// logins are the users of a file as htpasswd -B writes it.
type logins map[string][]byte

func readLogins(file string) (logins, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	out := logins{}
	for i, line := range textfile.Lines(text) {
		line = textfile.Unquote(line)
		if line == "" || line[0] == '#' {
			continue
		}
		user, hash, _ := strings.Cut(line, ":")
		if _, err := bcrypt.Cost([]byte(hash)); err != nil || user == "" {
			return nil, fmt.Errorf("line %d of %s is not USER:HASH with bcrypt, as 'htpasswd -B' writes it", i+1, file)
		}
		out[user] = []byte(hash)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%s has no users: make one with 'htpasswd -B %s USER'", file, file)
	}
	return out, nil
}

// require demands a login for every path except exactly /healthz and /readyz.
func (l logins) require(next http.Handler) http.Handler {
	var verified sync.Map // caches correct logins, since bcrypt is slow by design
	busy := make(chan struct{}, 1)
	check := func(ctx context.Context, user, password string) bool {
		key := sha256.Sum256([]byte(user + "\x00" + password))
		if _, ok := verified.Load(key); ok {
			return true
		}
		select { // one at a time: guesses must not cost all processors
		case busy <- struct{}{}:
			defer func() { <-busy }()
		case <-ctx.Done():
			return false
		}
		hash, ok := l[user]
		if !ok {
			for _, hash = range l { // an unknown user takes as long as a wrong password
				break
			}
		}
		if bcrypt.CompareHashAndPassword(hash, []byte(password)) != nil || !ok {
			return false
		}
		verified.Store(key, nil)
		return true
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, ok := r.BasicAuth()
		public := r.URL.Path == "/healthz" || r.URL.Path == "/readyz"
		if !public && (!ok || !check(r.Context(), user, password)) {
			w.Header().Set("WWW-Authenticate", `Basic realm="pawl", charset="UTF-8"`)
			http.Error(w, "Please log in.", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
