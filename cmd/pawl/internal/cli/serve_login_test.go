package cli

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"
)

func TestAuthFileAsPeopleSaveIt(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("pw"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	ann, bob := "ann:"+string(hash), "bob:"+string(hash)
	for _, text := range []string{
		"\ufeff" + ann + "\r\n\ufeff" + bob + "\r\n",
		ann + "\r" + bob + "\r",
		"\ufeff# users\n\n\"" + ann + "\"\n'" + bob + "'",
		"\xff\xfe" + strings.Join(strings.Split(ann+"\r\n"+bob, ""), "\x00") + "\x00",
	} {
		file := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := openLogins(file, slog.Default())
		if err != nil {
			t.Fatal(err)
		}
		if users := f.read().users; users["ann"] != string(hash) || users["bob"] != string(hash) {
			t.Errorf("%q is read as %q", text, users)
		}
	}
}

// loginLine returns the line that htpasswd writes.
func loginLine(t *testing.T, user, password string) string {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return user + ":" + string(hash) + "\n"
}

func TestLoginsFollowTheirFile(t *testing.T) {
	ann, bob, newBob := loginLine(t, "ann", "a"), loginLine(t, "bob", "b"), loginLine(t, "bob", "new")
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "users")
		write := func(text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Error(err)
			}
		}
		write(ann + bob)
		var log strings.Builder
		f, err := openLogins(file, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		want := func(when, admitted, warning string) {
			t.Helper()
			var got []string
			for _, login := range []string{"ann:a", "bob:b", "bob:new", "bob:a", "eve:a"} {
				r := httptest.NewRequest("GET", "/", nil)
				user, password, _ := strings.Cut(login, ":")
				r.SetBasicAuth(user, password)
				if f.admits(r) {
					got = append(got, login)
				}
			}
			if strings.Join(got, " ") != admitted {
				t.Errorf("%s: %q are admitted, want %q", when, got, admitted)
			}
			if n := strings.Count(log.String(), "\n"); n != min(len(warning), 1) || !strings.Contains(log.String(), warning) {
				t.Errorf("%s: want the warning %q once, got %q", when, warning, &log)
			}
			log.Reset()
		}

		want("at first", "ann:a bob:b", "")
		for n := 1; n < len(bob)-1; n++ {
			write(ann + bob + newBob[:n])
			want("half written", "ann:a bob:b", "line 3")
			write(ann + bob)
			want("restored", "ann:a bob:b", "")
		}
		os.Remove(file)
		want("missing", "", "nobody can log in until the file is restored")

		write("")
		time.AfterFunc(settleTime/2, func() { write(ann + newBob) })
		want("rewritten in place, with a new password", "ann:a bob:new", "")
		write(ann + "eve:$apr1$md5\n")
		want("a user is removed beside an invalid line", "ann:a", "line 2")
		write(ann + strings.TrimSpace(bob))
		want("a valid last line has no newline", "ann:a bob:b", "")
		write(ann + "bob:!")
		want("a user is disabled in a last line without a newline", "ann:a", "line 2")
		write("")
		want("the last user is removed", "", "no users")
		write(bob)
		want("a user is added", "bob:b", "")
		write("# " + bob)
		want("the last user is a comment", "", "no users")
	})
}

// guarded is a page behind a password file.
type guarded struct {
	t    *testing.T
	file string
	page http.Handler
	log  strings.Builder
}

// guard starts with a file that is mounted as Kubernetes does it: users -> ..data/users, and ..data -> v1.
func guard(t *testing.T, text string) *guarded {
	g := &guarded{t: t, file: filepath.Join(t.TempDir(), "users")}
	g.must(os.Mkdir(g.beside("v1"), 0o700), os.WriteFile(g.beside("v1/users"), []byte(text), 0o600),
		os.Symlink("v1", g.beside("..data")), os.Symlink("..data/users", g.file))
	f, err := openLogins(g.file, slog.New(slog.NewTextHandler(&g.log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	g.page = f.require(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	return g
}

func (g *guarded) beside(name string) string { return filepath.Join(filepath.Dir(g.file), name) }
func (g *guarded) write(text string)         { g.must(os.WriteFile(g.file, []byte(text), 0o600)) }

func (g *guarded) must(errs ...error) {
	g.t.Helper()
	for _, err := range errs {
		if err != nil {
			g.t.Error(err)
		}
	}
}

// wants checks the status of a request with a login USER:PASSWORD, or without one, and how long it takes at most.
func (g *guarded) wants(login, accept string, status int, within time.Duration) *httptest.ResponseRecorder {
	g.t.Helper()
	w, r, began := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil), time.Now()
	if user, password, ok := strings.Cut(login, ":"); ok {
		r.SetBasicAuth(user, password)
	}
	r.Header.Set("Accept", accept)
	g.page.ServeHTTP(w, r)
	if took := time.Since(began); w.Code != status || took > within {
		g.t.Errorf("%q gets %d after %v, want %d within %v", login, w.Code, took, status, within)
	}
	return w
}

func TestReplacingThePasswordFileLocksNobodyOut(t *testing.T) {
	ann, bob := loginLine(t, "ann", "a"), loginLine(t, "bob", "b")
	type steps = []func(*guarded)
	write := func(text string) func(*guarded) { return func(g *guarded) { g.write(text) } }
	remove := func(g *guarded) { g.must(os.Remove(g.file)) }
	for name, change := range map[string]steps{ // a second apart; each leaves only bob
		"rename": {func(g *guarded) {
			g.must(os.WriteFile(g.beside("new"), []byte(bob), 0o600), os.Rename(g.beside("new"), g.file))
		}},
		"Kubernetes": {func(g *guarded) {
			g.must(os.Mkdir(g.beside("v2"), 0o700), os.WriteFile(g.beside("v2/users"), []byte(bob), 0o600),
				os.Symlink("v2", g.beside("..new")), os.Rename(g.beside("..new"), g.beside("..data")), os.RemoveAll(g.beside("v1")))
		}},
		"delete and create":    {remove, write(bob)},
		"truncate and rewrite": {write(""), write("# on call\n"), write("# on call\n" + bob[:20]), write(bob[:30]), write(bob)},
		"a brief read error":   {func(g *guarded) { remove(g); g.must(os.Mkdir(g.file, 0o700)) }, remove, write(bob)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := guard(t, ann+bob)
				g.wants("ann:a", "", http.StatusOK, 0)
				time.Sleep(time.Hour)
				change[0](g)
				for i, step := range change[1:] {
					time.AfterFunc(time.Duration(i+1)*time.Second-settlePoll/2, func() { step(g) })
				}
				g.wants("bob:b", "", http.StatusOK, time.Duration(len(change)-1)*time.Second)
				g.wants("ann:a", "", http.StatusUnauthorized, settleTime)
				g.wants("ann:a", "", http.StatusUnauthorized, 0)
				if g.log.Len() > 0 {
					t.Errorf("logged: %s", &g.log)
				}
			})
		})
	}
}

func TestRefusalOfALoginSaysWhy(t *testing.T) {
	ann := loginLine(t, "ann", "a")
	synctest.Test(t, func(t *testing.T) {
		g := guard(t, ann)
		says := func(w *httptest.ResponseRecorder, text string) {
			t.Helper()
			prompts := w.Header().Get("WWW-Authenticate") != ""
			if !strings.Contains(w.Body.String(), text) || prompts != (w.Code == http.StatusUnauthorized) {
				t.Errorf("want %q, got %d %v %s", text, w.Code, w.Header(), w.Body)
			}
		}
		says(g.wants("bob:b", "text/event-stream", http.StatusForbidden, 0), "no longer valid")
		says(g.wants("", "text/event-stream", http.StatusUnauthorized, 0), "Please log in")

		g.write("")
		says(g.wants("ann:a", "", http.StatusUnauthorized, settleTime), "Please log in")
		g.must(os.Remove(g.file))
		says(g.wants("ann:a", "", http.StatusServiceUnavailable, settleTime), "Restore the file of --auth-file")
		says(g.wants("ann:a", "text/event-stream", http.StatusServiceUnavailable, 0), "Restore the file of --auth-file")
		says(g.wants("", "", http.StatusUnauthorized, 0), "Please log in")
		g.write(ann)
		g.wants("ann:a", "", http.StatusOK, 0)
	})
}

func TestFileThatKeepsChangingDoesNotHoldARequest(t *testing.T) {
	ann := loginLine(t, "ann", "a")
	synctest.Test(t, func(t *testing.T) {
		g := guard(t, ann)
		for i := range 20 {
			defer time.AfterFunc(time.Duration(i)*time.Second+settlePoll/2, func() { g.write(ann + strings.Repeat("#", i+1)) }).Stop()
		}
		time.Sleep(time.Second)
		g.wants("bob:b", "", http.StatusUnauthorized, 2*settleTime+settlePoll)
	})
}
