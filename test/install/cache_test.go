package install

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// lockCache waits until no other test installs pawl through the machine's module cache, and excludes them until t ends.
// The go command keeps one clone for each module path, whatever the mirror, and forget deletes it.
func lockCache(t *testing.T) {
	if err := syscall.Flock(openCacheLock(t), syscall.LOCK_EX); err != nil {
		t.Fatalf("lock the module cache: %v", err)
	}
}

// openCacheLock returns a new descriptor of the lock file, which is closed when t ends.
func openCacheLock(t *testing.T) int {
	cache := goEnv(t, "GOMODCACHE")
	if err := os.MkdirAll(cache, 0o777); err != nil {
		t.Fatal(err)
	}

	f, err := os.Create(filepath.Join(cache, "pawl-test-install.lock"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return int(f.Fd())
}

// forget deletes the versions of repo, and the go command's clone of it, from the machine's module cache.
func forget(t *testing.T, repo *repository) {
	cache := goEnv(t, "GOMODCACHE")
	versions := strings.Fields(repo.run("git", "log", "--all", "--abbrev=12", "--format=%h") +
		repo.run("git", "tag", "--list", "v*"))
	clone := filepath.Join(cache, "cache", "vcs", fmt.Sprintf("%x", sha256.Sum256([]byte("git3:https://"+root))))
	paths := []string{clone, clone + ".info"}
	for _, dir := range []string{filepath.Join(cache, root, ".."), filepath.Join(cache, "cache", "download", root)} {
		filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
			if slices.ContainsFunc(versions, func(v string) bool { return strings.Contains(filepath.Base(path), v) }) {
				paths = append(paths, path)
			}
			return nil
		})
	}
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			t.Error(err)
		}
	}
}

func TestUserExcludesOtherRunsFromTheCache(t *testing.T) {
	t.Setenv("GOMODCACHE", t.TempDir())
	otherRun := openCacheLock(t)
	tryLock := func() error { return syscall.Flock(otherRun, syscall.LOCK_SH|syscall.LOCK_NB) }

	t.Run("user", func(t *testing.T) {
		newUser(t, newRepository(t))
		if err := tryLock(); !errors.Is(err, syscall.EWOULDBLOCK) {
			t.Errorf("another run locks the cache while it is in use: got %v, want EWOULDBLOCK", err)
		}
	})

	if err := tryLock(); err != nil {
		t.Errorf("the cache stays locked after the test of its user: %v", err)
	}
}
