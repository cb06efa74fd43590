//go:build linux || darwin || freebsd

package filelock_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// newHome gives the test a home. It returns the value that a shell gives XDG_STATE_HOME, and the lock directories with
// and without that variable.
func newHome(t *testing.T) (state, withVariable, without string) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	return home + "/.state", home + "/.state/pawl/locks", home + "/.local/state/pawl/locks"
}

// openDefault opens the default directory of a process with that XDG_STATE_HOME.
func openDefault(t *testing.T, state string) *filelock.Driver {
	t.Helper()
	t.Setenv("XDG_STATE_HOME", state)
	dir, err := filelock.Default()
	if err != nil {
		t.Fatal(err)
	}
	d := open(t, dir)
	t.Cleanup(func() { d.Close() })
	return d
}

func wantSameLocks(t *testing.T, a, b *filelock.Driver) {
	t.Helper()
	h := hold(t, a, "backup")
	if err := try(b, "backup", "b:1"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa lock that the user's other process holds: %v", testkit.ViolationIf(err == nil), err)
	}
	must(t, a.Release(t.Context(), h, driver.End{}))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestShellAndCronHaveOneDefaultDirectory(t *testing.T) {
	t.Run("the shell is first", func(t *testing.T) {
		state, _, _ := newHome(t)
		wantSameLocks(t, openDefault(t, state), openDefault(t, ""))
	})

	t.Run("cron is first", func(t *testing.T) {
		state, _, _ := newHome(t)
		wantSameLocks(t, openDefault(t, ""), openDefault(t, state))
	})

	t.Run("the shell's directory is in use", func(t *testing.T) {
		state, withVariable, _ := newHome(t)
		must(t, os.MkdirAll(withVariable, 0o700))
		earlier := open(t, withVariable)
		defer earlier.Close()
		wantSameLocks(t, earlier, openDefault(t, state))
		wantSameLocks(t, earlier, openDefault(t, ""))
	})

	t.Run("two values of the variable", func(t *testing.T) {
		state, _, _ := newHome(t)
		wantSameLocks(t, openDefault(t, state), openDefault(t, state+"2"))
	})

	t.Run("the variable has its default value", func(t *testing.T) {
		newHome(t)
		wantSameLocks(t, openDefault(t, os.Getenv("HOME")+"/.local/state/"), openDefault(t, ""))
	})

	t.Run("the home was moved", func(t *testing.T) {
		state, _, _ := newHome(t)
		openDefault(t, state).Close()
		moved := t.TempDir() + "/home"
		must(t, os.Rename(os.Getenv("HOME"), moved))
		t.Setenv("HOME", moved)
		byName := open(t, moved+"/.state/pawl/locks")
		defer byName.Close()
		wantSameLocks(t, byName, openDefault(t, ""))
	})

	t.Run("many shells at once", func(t *testing.T) {
		state, _, _ := newHome(t)
		t.Setenv("XDG_STATE_HOME", state)
		var shells sync.WaitGroup
		for range 16 {
			shells.Go(func() {
				if _, err := filelock.Default(); err != nil {
					t.Error(err)
				}
			})
		}
		shells.Wait()
		wantSameLocks(t, openDefault(t, state), openDefault(t, ""))
	})
}

// openDefaults opens the default directory in each home that it reads, and prints its real path. state is the value of
// XDG_STATE_HOME, in which $HOME is expanded.
func openDefaults(t *testing.T, state string) {
	for homes := bufio.NewScanner(os.Stdin); homes.Scan(); {
		t.Setenv("HOME", homes.Text())
		t.Setenv("XDG_STATE_HOME", os.ExpandEnv(state))
		dir, err := filelock.Default()
		must(t, err)
		open(t, dir).Close()
		dir, err = filepath.EvalSymlinks(dir)
		must(t, err)
		fmt.Println("opened", dir)
	}
}

// The callers differ in their environment, so each is a process. A home may begin with a dangling link.
func TestConcurrentProcessesOpenOneDefaultDirectory(t *testing.T) {
	const variable = "PAWL_TEST_STATE"
	if state, isPeer := os.LookupEnv(variable); isPeer {
		openDefaults(t, state)
		return
	}
	var peers []*testkit.Peer
	for _, state := range []string{"", "$HOME/.state", "", "$HOME/.state", "$HOME/.state2"} {
		cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"="+state)
		peers = append(peers, testkit.StartPeer(t, cmd, time.Minute))
	}

	for name, link := range map[string]struct{ at, target string }{
		"a new home":         {},
		".local was deleted": {".state/pawl", "../../.local/state/pawl/locks"},
		".state was deleted": {".local/state/pawl", "../../../.state/pawl/locks"},
	} {
		for range 100 {
			home := t.TempDir()
			if link.at != "" {
				parent := filepath.Join(home, link.at)
				must(t, errors.Join(os.MkdirAll(parent, 0o700), os.Symlink(link.target, parent+"/locks")))
			}

			for _, peer := range peers {
				peer.Send("%s", home)
			}
			first := peers[0].ExpectPrefix("opened ")
			for _, peer := range peers[1:] {
				if dir := peer.ExpectPrefix("opened "); dir != first {
					t.Fatalf("VIOLATION: %s: one process locks in %s, and another in %s", name, first, dir)
				}
			}
		}
	}
}

// A command that only reads creates no link.
func TestDefaultPathFindsTheLocksOfCron(t *testing.T) {
	state, _, without := newHome(t)
	openDefault(t, "")
	t.Setenv("XDG_STATE_HOME", state)
	if got, err := filelock.DefaultPath(); got != without || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, without)
	}
	if _, err := os.Lstat(state); err == nil {
		t.Errorf("%s was created", state)
	}
}

func TestTwoDefaultDirectoriesAreRefused(t *testing.T) {
	for deleted := range 2 {
		state, withVariable, without := newHome(t)
		both := []string{withVariable, without}
		must(t, errors.Join(os.MkdirAll(withVariable, 0o700), os.MkdirAll(without, 0o700)))
		openDefault(t, "").Close()

		t.Setenv("XDG_STATE_HOME", state)
		for _, find := range []func() (string, error){filelock.Default, filelock.DefaultPath} {
			_, err := find()
			if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), withVariable) ||
				!strings.Contains(err.Error(), without) {
				t.Errorf("%sgot %v, want a refusal that names both directories", testkit.ViolationIf(err == nil), err)
			}
		}

		must(t, os.RemoveAll(both[deleted])) // as the error says
		wantSameLocks(t, openDefault(t, state), openDefault(t, ""))
	}
}

func TestDanglingLinkCountsAsMissing(t *testing.T) {
	for _, deleted := range []string{".state", ".state/pawl/locks", ".local", ".local/state/pawl/locks"} {
		for _, original := range []string{".state", ".local/state"} {
			for _, cronIsFirst := range []bool{false, true} {
				state, _, _ := newHome(t)
				home := os.Getenv("HOME")
				must(t, os.MkdirAll(filepath.Join(home, original, "pawl/locks"), 0o700))
				openDefault(t, state).Close()
				must(t, os.RemoveAll(filepath.Join(home, deleted)))

				linkIsGone := original == ".state" && strings.HasPrefix(deleted, ".local")
				if cronIsFirst && !linkIsGone { // Without the link, it would create a second directory.
					openDefault(t, "")
				}
				wantSameLocks(t, openDefault(t, state), openDefault(t, ""))
			}
		}
	}
}

// Open creates the target of such a link, which a reboot may delete.
func TestUsersOwnLinkIsKept(t *testing.T) {
	state, _, without := newHome(t)
	target := t.TempDir() + "/locks"
	must(t, errors.Join(os.MkdirAll(filepath.Dir(without), 0o700), os.Symlink(target, without)))
	shell, byName := openDefault(t, state), open(t, target)
	defer byName.Close()
	wantSameLocks(t, shell, byName)
	wantSameLocks(t, openDefault(t, ""), byName)
}

func TestStateDirectoriesThatStayApart(t *testing.T) {
	for name, stateOf := range map[string]func(t *testing.T, home string) string{
		"outside the home": func(t *testing.T, _ string) string { return t.TempDir() },
		"beside the home":  func(_ *testing.T, home string) string { return home + "-state" },
		"a temporary one in the home": func(t *testing.T, home string) string {
			t.Setenv("TMPDIR", home+"/tmp")
			return home + "/tmp/test1"
		},
		"in another home": func(t *testing.T, _ string) string {
			state, _, _ := newHome(t)
			return state
		},
	} {
		t.Run(name, func(t *testing.T) {
			newHome(t)
			hold(t, openDefault(t, ""), "backup")
			hold(t, openDefault(t, stateOf(t, os.Getenv("HOME"))), "backup")
		})
	}
}

// No process can lock in the usual directory, which may be why the variable is set.
func TestVariableAvoidsAnUnusableDirectory(t *testing.T) {
	for name, spoil := range map[string]func(local string) error{
		"it cannot be created": func(local string) error { return os.WriteFile(local, nil, 0o600) },
		"Open refuses it": func(local string) error {
			return errors.Join(os.MkdirAll(local+"/state/pawl/locks", 0o700), os.Chmod(local, 0o777))
		},
	} {
		t.Run(name, func(t *testing.T) {
			state, _, _ := newHome(t)
			must(t, spoil(os.Getenv("HOME")+"/.local"))
			wantSameLocks(t, openDefault(t, state), openDefault(t, state))
		})
	}
}
