package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// user has the go command, and a mirror of pawl.
type user struct{ env []string }

// newUser returns a user whose mirror is repo. It shares the machine's module cache, because the build cache applies
// only to sources at the same path.
func newUser(t *testing.T, repo *repository) *user {
	lockCache(t)
	t.Cleanup(func() { forget(t, repo) }) // runs before the lock is released
	return &user{mirrorEnv(t, repo.dir)}
}

// mirrorEnv returns an environment in which pawl comes only from the repository in dir, as in docs/reference/install.md. All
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
