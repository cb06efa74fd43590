package compat

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const modulePath = "github.com/pawl-lock/pawl"

// TestAPI fails for each incompatible change since the latest release that apidiff reports and testdata/deleted.txt does
// not list.
// The whole workspace is compared at once, so that a package may move from one module to another.
func TestAPI(t *testing.T) {
	t.Parallel()
	now := workingTree(t)
	tools := filepath.Join(now.dir, "tools")
	apidiff := strings.TrimSpace(mustOutput(t, tools, "go", "tool", "-n", "apidiff"))
	export := func(t *testing.T, tr *tree) string {
		return produce(t, filepath.Join(tr.out, "api-"+digest(t, filepath.Join(tools, "go.mod"))), func(path string) error {
			_, err := output(tr.dir, apidiff, "-m", "-w", path, modulePath)
			return err
		})
	}
	old := latest.tree(t)
	public, unused := publicPackages(t, old), deletions(t)
	report := mustOutput(t, now.dir, apidiff, "-m", "-incompatible", export(t, old), export(t, now))
	for line := range strings.Lines(report) {
		change := strings.TrimSpace(strings.TrimPrefix(line, "- "))
		subject, _, _ := strings.Cut(change, ": ")
		if _, listed := unused[subject]; listed {
			unused[subject] = false
		} else if isPublic, known := public[packageOf(subject)]; isPublic || !known {
			t.Errorf("incompatible: %s", change)
		}
	}
	for subject, is := range unused {
		if is {
			t.Errorf("the exception for %s is not needed: delete it", subject)
		}
	}
}

// packageOf returns the import path in what apidiff prints before the colon: "package PATH", "./DIR.Name", or a name
// of the root package.
func packageOf(subject string) string {
	if path, ok := strings.CutPrefix(subject, "package "); ok {
		return path
	}
	if dir := regexp.MustCompile(`\.(/[\w/]+)\.`).FindStringSubmatch(subject); dir != nil {
		return modulePath + dir[1]
	}
	return modulePath
}

// publicPackages reports for each package of a version whether users can import something from it.
func publicPackages(t *testing.T, tr *tree) map[string]bool {
	private := regexp.MustCompile(`/internal(/|$)|^` + modulePath + `/test(/|$)`)
	public := map[string]bool{}
	list := mustOutput(t, tr.dir, "go", "list", "-f", "{{.ImportPath}} {{.Name}} {{len .GoFiles}}", modulePath+"/...")
	for line := range strings.Lines(list) {
		f := strings.Fields(line)
		public[f[0]] = f[1] != "main" && f[2] != "0" && !private.MatchString(f[0])
	}
	return public
}

// deletions returns the set of the subjects that testdata/deleted.txt lists.
func deletions(t *testing.T) map[string]bool {
	text, err := os.ReadFile("testdata/deleted.txt")
	must(t, err)
	subjects := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if subject := strings.TrimSpace(line); subject != "" && subject[0] != '#' {
			subjects[subject] = true
		}
	}
	return subjects
}

func mustOutput(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	out, err := output(dir, name, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}
