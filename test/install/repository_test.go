package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// repository is a copy of the working tree as it is, committed.
type repository struct {
	t   *testing.T
	dir string
}

func newRepository(t *testing.T) *repository {
	r := &repository{t, t.TempDir()}
	top := strings.TrimSpace(output(t, exec.Command("git", "rev-parse", "--show-toplevel")))
	list := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	list.Dir = top
	for name := range strings.SplitSeq(strings.TrimSuffix(output(t, list), "\x00"), "\x00") {
		from, to := filepath.Join(top, name), filepath.Join(r.dir, name)
		info, err := os.Stat(from)
		if os.IsNotExist(err) {
			continue // removed, and not committed yet
		} else if err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(from)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(to), 0o777)
		}
		if err == nil {
			err = os.WriteFile(to, b, info.Mode())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	r.git("init", "--quiet", "--initial-branch=main")
	r.commit("Copy the working tree to " + r.dir) // the path makes all hashes unique to this test
	return r
}

func (r *repository) git(args ...string) {
	r.t.Helper()
	r.run("git", args...)
}

func (r *repository) run(name string, args ...string) string {
	r.t.Helper()
	return output(r.t, r.command(name, args...))
}

func (r *repository) command(name string, args ...string) *exec.Cmd {
	c := exec.Command(name, args...)
	c.Dir = r.dir
	c.Env = append(os.Environ(), "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@example.com", "GIT_COMMITTER_NAME=a",
		"GIT_COMMITTER_EMAIL=a@example.com",
		// Otherwise a commit can start a repack in the background, which writes files while the directory is removed.
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=maintenance.auto", "GIT_CONFIG_VALUE_0=false")
	return c
}

func (r *repository) commit(message string) {
	r.t.Helper()
	r.git("add", "--all")
	r.git("commit", "--quiet", "-m", message)
}

// append adds text to a file, which it creates if necessary.
func (r *repository) append(name, text string) {
	r.t.Helper()
	r.run("sh", "-c", `printf %s "$1" >>"$0"`, name, text)
}

func (r *repository) read(name string) string {
	b, err := os.ReadFile(filepath.Join(r.dir, name))
	if err != nil {
		r.t.Fatal(err)
	}
	return string(b)
}

// announce adds a version to the changelog.
func (r *repository) announce(version string) {
	r.t.Helper()
	log := strings.Replace(r.read("CHANGELOG.md"), "## Unreleased\n", "## Unreleased\n\n## "+version+"\n", 1)
	if err := os.WriteFile(filepath.Join(r.dir, "CHANGELOG.md"), []byte(log), 0o666); err != nil {
		r.t.Fatal(err)
	}
	r.commit(version)
}

// release tags a version, and returns the paths of its modules.
func (r *repository) release(version string) (modules []string) {
	r.t.Helper()
	r.announce(version)
	r.run("scripts/release", version)
	for tag := range strings.Lines(r.run("git", "tag", "--list", "*"+version)) {
		modules = append(modules, strings.TrimSuffix(root+"/"+strings.TrimSuffix(strings.TrimSpace(tag), version), "/"))
	}
	return modules
}

// output runs c and returns what it prints.
func output(t *testing.T, c *exec.Cmd) string {
	t.Helper()
	var errors strings.Builder
	c.Stderr = &errors
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%q in %s: %v\n%s%s", c.Args, c.Dir, err, out, errors.String())
	}
	return string(out)
}
