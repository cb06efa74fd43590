package backend

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/pawl-lock/pawl"
)

// asOnWindows chooses the defaults of Windows. Paths remain those of this system.
func asOnWindows(t *testing.T) {
	actual := system
	system = "windows"
	t.Cleanup(func() { system = actual })
}

func mustLockIn(t *testing.T, url string) {
	t.Helper()
	d, err := Open(t.Context(), url, "")
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()
	if err := locks.Mutex("a").Do(t.Context(), func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
}

func TestDefaultOnWindowsIsTheDatabaseOfTheFirstRelease(t *testing.T) {
	asOnWindows(t)
	for _, c := range []struct{ state, appData, home, want string }{
		{"/state", "/data", "/home", "sqlite:///state/pawl/locks.db"},
		{"relative", "/my data", "/home", "sqlite:///my%20data/pawl/locks.db"},
		{"", "", "/home", "sqlite:///home/.local/state/pawl/locks.db"},
		{"", "", "", ""},
	} {
		t.Setenv("XDG_STATE_HOME", c.state)
		t.Setenv("LOCALAPPDATA", c.appData)
		t.Setenv("HOME", c.home)
		if u, err := Local(); u.Text != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, u.Text, err)
		}
	}
}

func TestDefaultOnWindowsIsCreatedOnlyForAWrite(t *testing.T) {
	asOnWindows(t)
	data := filepath.Join(t.TempDir(), "App Data #1")
	t.Setenv("XDG_STATE_HOME", "")
	t.Setenv("LOCALAPPDATA", data)
	u, err := Local()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := OpenExisting(t.Context(), u.Text, ""); !Unused(err) {
		t.Errorf("before the first use: got %v, want an unused backend", err)
	}
	if _, err := os.Stat(data); err == nil {
		t.Error("a read has created the directory")
	}
	mustLockIn(t, u.Text)
	if _, err := os.Stat(filepath.Join(data, "pawl", "locks.db")); err != nil {
		t.Error(err)
	}
}

func TestTemporaryBackendOnWindowsIsADatabase(t *testing.T) {
	asOnWindows(t)
	url := Temporary(t.TempDir())
	if Kind(url) != "sqlite" {
		t.Errorf("got %s, want a SQLite file", url)
	}
	mustLockIn(t, url)
}
