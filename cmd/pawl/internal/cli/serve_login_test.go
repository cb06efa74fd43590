package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
		users, err := readLogins(file)
		if err != nil || string(users["ann"]) != string(hash) || string(users["bob"]) != string(hash) {
			t.Errorf("%q is read as %q, %v", text, users, err)
		}
	}
}
