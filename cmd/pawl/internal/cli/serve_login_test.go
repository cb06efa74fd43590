package cli

import (
	"log/slog"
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
		if users := f.users(); users["ann"] != string(hash) || users["bob"] != string(hash) {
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
			want("half written", "ann:a bob:b", "half written")
			write(ann + bob)
			want("restored", "ann:a bob:b", "")
		}
		os.Remove(file)
		want("missing", "ann:a bob:b", "the earlier users still count")

		write("")
		time.AfterFunc(rewriteTime/2, func() { write(ann + newBob) })
		want("rewritten in place, with a new password", "ann:a bob:new", "")
		write(ann + "eve:$apr1$md5\n")
		want("a user is removed beside an invalid line", "ann:a", "line 2")
		write("")
		want("the last user is removed", "", "no users")
		write(bob)
		want("a user is added", "bob:b", "")
		write("# " + bob)
		want("the last user is a comment", "", "no users")
	})
}
