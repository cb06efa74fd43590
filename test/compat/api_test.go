package compat

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/pawl-lock/pawl"

// TestAPI fails for each incompatible change that apidiff reports and testdata/exceptions/COMMIT.txt does not list.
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
	compare := func(t *testing.T, old *tree) {
		public := publicPackages(t, old)
		unused, aliases := exceptions(t, old)
		report := mustOutput(t, now.dir, apidiff, "-m", "-incompatible", export(t, old), export(t, now))
		for line := range strings.Lines(report) {
			change := strings.TrimSpace(strings.TrimPrefix(line, "- "))
			subject, _, _ := strings.Cut(change, ": ")
			if _, listed := unused[subject]; listed {
				unused[subject] = false
			} else if isPublic, known := public[packageOf(subject)]; (isPublic || !known) && !onlyAliases(change, aliases) {
				t.Errorf("incompatible: %s", change)
			}
		}
		for subject, is := range unused {
			if is {
				t.Errorf("the exception for %s is not needed: delete it", subject)
			}
		}
	}
	for _, r := range bases() {
		t.Run(r.commit, func(t *testing.T) { compare(t, r.tree(t)) })
	}
}

// TestOldProgram builds the peer that was written for each earlier release against the working tree, and runs it beside
// the current one on the backends for which their calls differ. This covers what TestAPI cannot: apidiff reports a type
// that was replaced by an alias as changed, and does not show that a forwarding function works.
func TestOldProgram(t *testing.T) {
	t.Parallel()
	now := workingTree(t)
	for _, r := range bases() {
		if slices.Contains(now.peerAPI, r.peerAPI[0]) { // the current peer makes the same calls
			continue
		}
		rebuilt := *now
		rebuilt.label, rebuilt.peerAPI = "rebuilt", r.peerAPI
		for _, b := range backends {
			if b.name != "redis" && b.name != "postgres" {
				continue
			}
			t.Run(r.commit+"/"+b.name, func(t *testing.T) {
				for _, l := range b.start(t) {
					t.Run(l.name, func(t *testing.T) {
						first, second := l.connect(t, &rebuilt, longTTL), l.connect(t, now, longTTL)
						excludes("mutex", "mutex")(pair{T: t, first: first, second: second, name: newName()})
					})
				}
			})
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

// exceptions returns the subjects that a release's file of exceptions lists, and its aliases by their old names.
func exceptions(t *testing.T, old *tree) (subjects map[string]bool, aliases map[string]string) {
	text, err := os.ReadFile(filepath.Join("testdata", "exceptions", old.commit+".txt"))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	subjects, aliases = map[string]bool{}, map[string]string{}
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); {
		case len(f) == 0 || f[0] == "#":
		case len(f) == 3 && f[0] == "alias":
			aliases[f[1]] = f[2]
		default:
			subjects[strings.TrimSpace(line)] = true
		}
	}
	return subjects, aliases
}

// onlyAliases reports whether a change of type is explained by aliases: the types contain one, and are equal once
// all are resolved. Which of pawl's packages a name is from is ignored.
func onlyAliases(change string, aliases map[string]string) bool {
	change = regexp.MustCompile(regexp.QuoteMeta(modulePath)+`[\w/]*\.`).ReplaceAllString(change, "")
	types := regexp.MustCompile(`: changed from (.+) to (.+)$`).FindStringSubmatch(change)
	if types == nil {
		return false
	}
	found := false
	resolve := func(text string) string {
		return regexp.MustCompile(`\w+`).ReplaceAllStringFunc(text, func(name string) string {
			if target, ok := aliases[name]; ok {
				found = true
				return target
			}
			return name
		})
	}
	equal := resolve(types[1]) == resolve(types[2])
	return found && equal
}

func mustOutput(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	out, err := output(dir, name, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}
