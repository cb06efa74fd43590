package install

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// user has the go command, and a mirror of pawl.
type user struct{ env []string }

// newUser returns a user whose mirror is repo. It shares the machine's module cache, because the build cache applies
// only to sources at the same path.
func newUser(t *testing.T, repo *repository) *user {
	t.Cleanup(func() { forget(t, repo) })
	return &user{mirrorEnv(t, repo.dir)}
}

// mirrorEnv returns an environment in which pawl comes only from the repository in dir, as in docs/install.md. All
// other modules come from this machine's cache, or from where it is configured to look.
func mirrorEnv(t *testing.T, dir string) []string {
	cached := "file://" + filepath.Join(goEnv(t, "GOMODCACHE"), "cache", "download")
	return append(os.Environ(), "GOWORK=off", "GOFLAGS=-modcacherw "+goEnv(t, "GOFLAGS"),
		"GOPROXY="+cached+","+goEnv(t, "GOPROXY"),
		"GOPRIVATE="+root, "GONOPROXY="+root, "GONOSUMDB="+root+","+goEnv(t, "GONOSUMDB"),
		"GIT_CONFIG_GLOBAL="+os.DevNull, // it may name another mirror
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+dir+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+root)
}

func goEnv(t *testing.T, name string) string {
	return strings.TrimSpace(output(t, exec.Command("go", "env", name)))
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

// newModule creates a module with one file, and returns its directory.
func (s *user) newModule(t *testing.T, program string) string {
	dir := t.TempDir()
	s.write(t, dir, program)
	s.run(t, dir, "go", "mod", "init", "example.com/mine")
	return dir
}

func (s *user) write(t *testing.T, dir, program string) {
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o666); err != nil {
		t.Fatal(err)
	}
}

func (s *user) run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	c := exec.Command(name, args...)
	c.Dir, c.Env = dir, s.env
	return output(t, c)
}
