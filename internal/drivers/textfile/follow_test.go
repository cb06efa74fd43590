package textfile

import (
	"os"
	"path/filepath"
	"testing"
)

func rewrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFollowKeyPairKeepsTheLastGoodPair(t *testing.T) {
	oldCert, oldKey := newPair(t)
	newCert, newKey := newPair(t)
	certPath, keyPath := write(t, oldCert), write(t, oldKey)
	current, err := FollowKeyPair(certPath, keyPath)
	if err != nil {
		t.Fatal(err)
	}
	old := current().Leaf
	for _, step := range []struct {
		name, cert, key string
		wantOld         bool
	}{
		{"empty", "", oldKey, true},
		{"only the certificate is new", newCert, oldKey, true},
		{"half a chain", newCert + oldCert[:100], newKey, true},
		{"renewed", newCert, newKey, false},
		{"empty after a renewal", "", "", false},
	} {
		rewrite(t, certPath, step.cert)
		rewrite(t, keyPath, step.key)
		if got := current().Leaf.Equal(old); got != step.wantOld {
			t.Errorf("%s: the old certificate is in use: %v", step.name, got)
		}
	}
}

func TestFollowCertPoolTrustsOnlyTheLastGoodFile(t *testing.T) {
	old, _ := newPair(t)
	renewed, _ := newPair(t)
	path := write(t, old)
	t.Chdir(filepath.Dir(path))
	current, err := FollowCertPool(filepath.Base(path), []byte(old))
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(filepath.Dir(write(t, old+renewed))) // It has another file of the same name.
	for i, step := range []struct{ text, want string }{{"", old}, {renewed + old[:100], old}, {renewed, renewed}, {"", renewed}} {
		rewrite(t, path, step.text)
		if want, _ := CertPool([]byte(step.want)); !current().Equal(want) {
			t.Errorf("step %d: other certificates are trusted than expected", i)
		}
	}
}
