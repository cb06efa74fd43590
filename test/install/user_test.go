package install

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// user has the go command, and a module proxy that knows the released versions.
type user struct{ env []string }

// newUser lets the go command fetch the modules from their tags, as a module proxy does, and serves what it got.
// All other modules come from this machine's cache, or from where it is configured to look.
func newUser(t *testing.T, repo *repository, modules []string, versions ...string) *user {
	var have struct{ GOMODCACHE, GOPROXY, GOFLAGS string }
	if err := json.Unmarshal([]byte(output(t, exec.Command("go", "env", "-json", "GOMODCACHE", "GOPROXY", "GOFLAGS"))),
		&have); err != nil {
		t.Fatal(err)
	}
	fetched := t.TempDir()
	c := exec.Command("go", "mod", "download", "-modcacherw")
	for _, v := range versions {
		for _, m := range modules {
			c.Args = append(c.Args, m+"@"+v)
		}
	}
	c.Dir = t.TempDir()
	c.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=", "GOMODCACHE="+fetched, "GOPRIVATE="+root,
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+repo.dir+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+root)
	output(t, c)

	served := "file://" + filepath.Join(fetched, "cache", "download")
	cached := "file://" + filepath.Join(have.GOMODCACHE, "cache", "download")
	t.Cleanup(func() { forget(t, have.GOMODCACHE, modules, versions) })
	return &user{append(os.Environ(), "GOWORK=off", "GOFLAGS=-modcacherw "+have.GOFLAGS, "GONOSUMDB="+root,
		"GOPROXY="+strings.Join([]string{served, cached, have.GOPROXY}, ","))}
}

// forget takes the versions of this test out of the machine's module cache. That cache is used since what is built from
// it is built once, and not by each run of the test.
func forget(t *testing.T, cache string, modules, versions []string) {
	for _, m := range modules {
		for _, v := range versions {
			files, err := filepath.Glob(filepath.Join(cache, "cache", "download", m, "@v", v+".*"))
			if err != nil {
				t.Error(err)
			}
			for _, f := range append(files, filepath.Join(cache, m+"@"+v)) {
				if err := os.RemoveAll(f); err != nil {
					t.Error(err)
				}
			}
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
