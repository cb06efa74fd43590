package compat

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// scratch holds what is built from the working tree. It is deleted when the tests end.
var scratch string

// tree is the source of one version of pawl.
type tree struct {
	label   string // "old" or "new"
	commit  string // "" for the working tree
	dir     string
	out     string // the directory of its build products
	peerAPI []string
}

// workingTree returns the version under test. Its peer is the program that was written for the latest release.
func workingTree(t *testing.T) *tree {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	return &tree{label: "new", dir: root, out: scratch, peerAPI: latest.peerAPI}
}

// tree extracts the release into the cache directory, where the path stays the same and Go's build cache applies.
func (r *release) tree(t *testing.T) *tree {
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	home := filepath.Join(cache, "pawl", "compat", modulePath, r.commit)
	dir := produce(t, filepath.Join(home, "src"), func(path string) error {
		archive := path + ".tar"
		if _, err := output("../..", "git", "archive", "-o", archive, r.commit); err != nil {
			return fmt.Errorf("%w\nthe check needs the whole history: run git fetch --unshallow", err)
		}
		if err := os.Mkdir(path, 0o755); err != nil {
			return err
		}
		if _, err := output(path, "tar", "-xf", archive); err != nil {
			return err
		}
		return adoptModulePath(path)
	})
	return &tree{label: "old", commit: r.commit, dir: dir, out: filepath.Join(home, runtime.Version()), peerAPI: r.peerAPI}
}

// adoptModulePath gives the release in dir the module path of the working tree, in case the repository has moved since.
func adoptModulePath(dir string) error {
	goMod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil {
		return err
	}
	former := regexp.MustCompile(`(?m)^module (\S+)`).FindSubmatch(goMod)[1]
	if string(former) == modulePath {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(path, bytes.ReplaceAll(text, former, []byte(modulePath)), 0o644)
	})
}

// command returns the path of the pawl command.
func (tr *tree) command(t *testing.T) string {
	return produce(t, filepath.Join(tr.out, "pawl"), func(path string) error {
		_, err := output(tr.dir, "go", "build", "-ldflags=-s", "-o", path, "./cmd/pawl")
		return err
	})
}

// peer returns the path of the program in testdata/peer, built against this version.
func (tr *tree) peer(t *testing.T) string {
	files, _ := filepath.Glob(filepath.Join(workingTree(t).dir, "test/compat/testdata/peer/*.go"))
	files = slices.DeleteFunc(files, func(f string) bool {
		return strings.HasPrefix(filepath.Base(f), "api_") && !slices.Contains(tr.peerAPI, filepath.Base(f))
	})
	return produce(t, filepath.Join(tr.out, "peer-"+digest(t, files...)), func(path string) error {
		_, err := output(tr.dir, "go", append([]string{"build", "-ldflags=-s", "-o", path}, files...)...)
		return err
	})
}

// digest returns a short hash of the contents of files.
func digest(t *testing.T, files ...string) string {
	h := sha256.New()
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		h.Write(b)
	}
	return fmt.Sprintf("%.6x", h.Sum(nil))
}

var products sync.Map // path → func() error

// produce returns path after creating it, unless it exists. create writes to a temporary path that is then renamed, so
// concurrent and interrupted runs never leave a partial result.
func produce(t *testing.T, path string, create func(path string) error) string {
	t.Helper()
	once, _ := products.LoadOrStore(path, sync.OnceValue(func() error {
		if _, err := os.Stat(path); err == nil {
			return nil
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		tmp, err := os.MkdirTemp(filepath.Dir(path), "tmp")
		if err != nil {
			return err
		}
		defer os.RemoveAll(tmp)
		partial := filepath.Join(tmp, filepath.Base(path))
		if err := create(partial); err != nil {
			return err
		}
		if err := os.Rename(partial, path); err != nil && !os.IsExist(err) { // another run may have been faster
			return err
		}
		return nil
	}))
	if err := once.(func() error)(); err != nil {
		t.Fatal(err)
	}
	return path
}

// output runs a build tool in dir, within the workspace that dir has, and returns its standard output.
func output(dir, name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	work := "GOWORK=off"
	if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
		work = "GOWORK="
	}
	cmd.Env = append(cmd.Environ(), work)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("in %s: %s: %w\n%s", dir, cmd, err, &stderr)
	}
	return string(out), nil
}
