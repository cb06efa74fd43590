package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../.."

// repository has the test functions of all packages, for all systems.
type repository struct {
	tests   map[string][]string // by directory
	modules map[string]bool     // their directories
	tagged  map[string]bool     // the directories that go test sees only with -tags
}

func readRepository(t *testing.T) repository {
	r := repository{map[string][]string{}, map[string]bool{}, map[string]bool{}}
	function := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\((?:\w+ \*testing\.[TF])?\)`)
	constraint := regexp.MustCompile(`\A//go:build (\w+)`)
	files := os.DirFS(root)
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		dir := path.Dir(name)
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name() == "testdata" || d.Name()[0] == '.'):
			return fs.SkipDir
		case d.Name() == "go.mod":
			r.modules[dir] = true
		case strings.HasSuffix(name, "_test.go"):
			text, err := fs.ReadFile(files, name)
			for _, m := range function.FindAllSubmatch(text, -1) {
				r.tests[dir] = append(r.tests[dir], string(m[1]))
			}
			if m := constraint.FindSubmatch(text); m != nil && !slices.Contains([]string{"linux", "unix", "race"}, string(m[1])) {
				r.tagged[dir] = true
			}
			return err
		}
		return nil
	})
	if err != nil || len(r.tests) == 0 {
		t.Fatalf("found %d packages: %v", len(r.tests), err)
	}
	return r
}

// testsIn returns the test functions of one entry in the packages of s. As for go test, "/..." ends at another module.
func (r repository) testsIn(s step, entry string) (tests []test) {
	top, recursive := strings.CutSuffix(entry, "/...")
	top = path.Join(s.module, top)
	for dir, names := range r.tests {
		parent := dir
		for recursive && parent != top && !r.modules[parent] {
			parent = path.Dir(parent)
		}
		if parent != top || r.tagged[dir] && !strings.Contains(s.flags, "-tags") {
			continue
		}
		for _, name := range names {
			tests = append(tests, test{dir, name})
		}
	}
	return tests
}

// dryRun returns the commands of a make target.
func dryRun(t *testing.T, target string) string {
	cmd := exec.Command("make", "--dry-run", "-C", root, target)
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

// groupsOf returns the groups that a make target runs.
func groupsOf(t *testing.T, target string) (names []string) {
	for _, m := range regexp.MustCompile(`(?m)^(?:scripts/newest.sh )?bin/testgroup (\S+)`).FindAllStringSubmatch(dryRun(t, target), -1) {
		names = append(names, m[1])
	}
	return names
}

// runsWhole reports whether s runs a test function with all its subtests, on the usual servers.
func runsWhole(s step, name string) bool {
	variant := s.race || s.env != "" || s.flags == "-short"
	selected := s.run == "" || slices.ContainsFunc(patterns(s.run), func(p pattern) bool { return p.matches(name) })
	omitted := slices.ContainsFunc(patterns(s.omit), func(p pattern) bool { return p[:1].matches(name) })
	return selected && !omitted && !variant
}

func TestReleaseCheckRunsEveryTest(t *testing.T) {
	r := readRepository(t)
	covered := map[test]bool{}
	for _, name := range groupsOf(t, "release-check") {
		if groups[name] == nil {
			t.Errorf("the Makefile runs the group %s, which is not in groups.go", name)
		}
		for _, s := range groups[name] {
			for entry := range strings.FieldsSeq(s.packages) {
				for _, f := range r.testsIn(s, entry) {
					covered[f] = covered[f] || runsWhole(s, f.name)
				}
			}
		}
	}
	for dir, names := range r.tests {
		left := slices.DeleteFunc(names, func(name string) bool { return covered[test{dir, name}] })
		if len(left) > 0 {
			t.Errorf("%s: no tier or group runs %v: add them to groups.go", dir, left)
		}
	}
}

func TestEveryPatternSelectsATest(t *testing.T) {
	r := readRepository(t)
	for name, steps := range groups {
		for _, s := range steps {
			var all []test
			for entry := range strings.FieldsSeq(s.packages) {
				tests := r.testsIn(s, entry)
				all = append(all, tests...)
				if len(tests) == 0 || s.run != "" && !selectsAny(tests, patterns(s.run)...) {
					t.Errorf("%s runs no test in %s", name, entry)
				}
			}
			for _, p := range patterns(s.run + " " + s.omit) {
				if !selectsAny(all, p) {
					t.Errorf("%s: no test matches %s", name, p[0])
				}
			}
		}
	}
}

func selectsAny(tests []test, patterns ...pattern) bool {
	return slices.ContainsFunc(tests, func(f test) bool {
		return slices.ContainsFunc(patterns, func(p pattern) bool { return p[:1].matches(f.name) })
	})
}

// The simulator's targets and scripts name their test themselves.
func TestScriptsNameExistingTests(t *testing.T) {
	simulator := readRepository(t).tests["test/sim"]
	for _, file := range []string{"Makefile", "scripts/reverts.sh"} {
		names := regexp.MustCompile(`\bTest[A-Z]\w*`).FindAllString(readFile(t, file), -1)
		if len(names) == 0 {
			t.Errorf("%s names no test", file)
		}
		for _, name := range names {
			if !slices.Contains(simulator, name) {
				t.Errorf("%s: test/sim has no %s", file, name)
			}
		}
	}
}

// outsideTheRule are the directories whose tests are not in the group of their name. CONTRIBUTING.md says where they are.
var outsideTheRule = []string{".", "cmd/pawl/integration/conda", "sqllock/tables/integration/interop"}

// groupOf returns test-NAME for a directory in NAME, test/NAME or test/libraries/NAME.
func groupOf(dir string) string {
	dir = strings.TrimPrefix(dir, "test/libraries/")
	name, _, _ := strings.Cut(strings.TrimPrefix(dir, "test/"), "/")
	return "test-" + name
}

func TestGroupOfANameHasItsDirectories(t *testing.T) {
	r := readRepository(t)
	covered := map[string]bool{}
	for name, steps := range groups {
		for _, s := range steps {
			for entry := range strings.FieldsSeq(s.packages) {
				for _, f := range r.testsIn(s, entry) {
					covered[f.pkg] = covered[f.pkg] || groupOf(f.pkg) == name
				}
			}
		}
	}
	for dir, names := range r.tests {
		if len(names) > 0 && !covered[dir] && !slices.Contains(outsideTheRule, dir) {
			t.Errorf("make %s does not run the tests in %s: add them to groups.go", groupOf(dir), dir)
		}
	}
}

// partsOfOtherGroups are the groups whose tests make release-check runs in another group.
var partsOfOtherGroups = []string{"race-short", "test-driver", "test-filelock", "test-internal", "test-memlock", "test-redlock"}

func TestEveryGroupIsADocumentedTarget(t *testing.T) {
	guide := readFile(t, "CONTRIBUTING.md")
	byTheRule := map[string]bool{}
	for dir := range readRepository(t).tests {
		byTheRule[groupOf(dir)] = true
	}
	released := groupsOf(t, "release-check")
	for name := range groups {
		if !slices.Contains(groupsOf(t, name), name) {
			t.Errorf("make %s does not run its group", name)
		}
		if !slices.Contains(released, name) && !slices.Contains(partsOfOtherGroups, name) && name != "test-newest" {
			t.Errorf("make release-check does not run %s", name)
		}
		if !byTheRule[name] && !regexp.MustCompile("`(make )?"+name+"`").MatchString(guide) {
			t.Errorf("CONTRIBUTING.md does not say when to run %s", name)
		}
	}
}

// Another project's release must not fail a commit or a release of pawl.
func TestOnlyTheWeeklyRunTestsTheNewestLibraries(t *testing.T) {
	if slices.Contains(groupsOf(t, "release-check"), "test-newest") {
		t.Error("make release-check runs test-newest")
	}
	for event, want := range map[string]bool{"push": false, "pull_request": false, "schedule": true} {
		t.Setenv("GITHUB_EVENT_NAME", event)
		if jobs := dryRun(t, "ci-targets"); strings.Contains(jobs, "test-newest") != want {
			t.Errorf("the jobs for the event %s: %s", event, jobs)
		}
	}
}

func TestGroupsOfTheCommandAndOfRedisNeedNoMicromamba(t *testing.T) {
	for _, target := range []string{"test-cmd", "test-admin", "test-redislock"} {
		if strings.Contains(dryRun(t, target), "conda.sh") {
			t.Errorf("make %s installs a server from conda-forge", target)
		}
	}
}

func TestFirstTierRepeatsAndSkipsNothing(t *testing.T) {
	for _, s := range groups["test"] {
		if !s.noServers || s.maySkip {
			t.Errorf("make test may repeat or skip a test of %s", s.packages)
		}
		if s.asRoot {
			t.Errorf("make test needs root for %s", s.packages)
		}
	}
}

func readFile(t *testing.T, name string) string {
	text, err := os.ReadFile(path.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
