// Package install gets pawl as somebody does who has never seen its repository: in empty directories, by version, with
// nothing but the go command.
package install

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	root    = "github.com/pawl-lock/pawl"
	rueidis = "github.com/redis/rueidis"
)

// The working tree is pinned in a repository of its own and installed from there, first from main and then from tags.
func TestInstall(t *testing.T) {
	repo := newRepository(t)
	repo.pinFromScratch()
	s := newUser(t, repo)
	t.Run("main", func(t *testing.T) { s.installFromMain(t, &repository{t, repo.dir}) })
	t.Run("latest before the first tag", func(t *testing.T) { s.installLatest(t, &repository{t, repo.dir}) })
	t.Run("test packages", func(t *testing.T) { s.useTestPackages(t, &repository{t, repo.dir}) })
	t.Run("install lines", func(t *testing.T) { s.followInstallLines(t, &repository{t, repo.dir}) })
	t.Run("frameworks", func(t *testing.T) { s.runFrameworkExamples(t, &repository{t, repo.dir}) })
	t.Run("submodule", func(t *testing.T) { s.installAsSubmodule(t, &repository{t, repo.dir}) })
	t.Run("tags", func(t *testing.T) { s.installFromTags(t, &repository{t, repo.dir}) })
}

func testName(module string) string {
	return strings.ReplaceAll("pawl"+strings.TrimPrefix(module, root), "/", ".")
}

// installFromTags releases a pre-release and two versions, after each of which main must be newer. Then each module is
// got, built and moved to the later version alone, the programs of README.md are built, and the command is installed.
func (s *user) installFromTags(t *testing.T, repo *repository) {
	stamp := time.Now().UnixNano() // module caches never forget what a version was
	first, second := fmt.Sprintf("v0.%d.9", stamp), fmt.Sprintf("v0.%d.10", stamp)
	var modules []string
	for i, version := range []string{first + "-rc.1", first, second} {
		modules = repo.release(version)
		t.Run("main after "+[]string{"a pre-release", "the first", "the second"}[i], func(t *testing.T) {
			s.moveToMain(t, modules, version)
		})
	}

	for _, m := range modules {
		t.Run(testName(m), func(t *testing.T) {
			s.use(t, m, first, second)
		})
	}
	t.Run("README", func(t *testing.T) {
		for _, program := range programs(t, repo.read("README.md")) {
			dir := s.newModule(t, program)
			for _, m := range modules {
				if regexp.MustCompile(`"` + m + `(/[a-z]+)?"`).MatchString(program) {
					s.run(t, dir, "go", "get", m+"@"+first)
				}
			}
			s.run(t, dir, "go", "mod", "tidy")
			s.run(t, dir, "go", "build", "-o", os.DevNull, ".")
		}
	})
	t.Run("go-redis without rueidis", func(t *testing.T) {
		dir := s.newModule(t, goRedisProgram)
		s.run(t, dir, "go", "get", root+"/redislock/goredis@"+first)
		s.run(t, dir, "go", "mod", "tidy")
		s.run(t, dir, "go", "build", "-o", os.DevNull, ".")
		for path := range strings.Lines(s.run(t, dir, "go", "list", "-deps", ".")) {
			if strings.Contains(path, "rueidis") {
				t.Errorf("a program that uses only go-redis compiles %s", strings.TrimSpace(path))
			}
		}
	})
	t.Run("command", func(t *testing.T) { s.installCommand(t, root+"/cmd/pawl@"+first, first) })
}

// moveToMain gets each module at the tag and then at main, and installs the command from main.
func (s *user) moveToMain(t *testing.T, modules []string, tag string) {
	for _, m := range modules {
		dir := s.newModule(t, "package main\n\nfunc main() {}\n")
		s.run(t, dir, "go", "get", m+"@"+tag)
		s.run(t, dir, "go", "get", m+"@main")
		for line := range strings.Lines(s.run(t, dir, "go", "list", "-m", root+"...")) {
			mustBeNewer(t, "after go get "+m+"@main", strings.Fields(line), tag)
		}
	}
	command := s.run(t, t.TempDir(), "go", "list", "-m", "-f", "{{.Version}}", root+"/cmd/pawl@main")
	program := s.installCommand(t, root+"/cmd/pawl@main", strings.TrimSpace(command))
	for _, m := range regexp.MustCompile(`(?m)^\t(?:mod|dep)\t(`+root+`\S*\t\S+)`).FindAllStringSubmatch(
		s.run(t, "", "go", "version", "-m", program), -1) {
		mustBeNewer(t, "after go install", strings.Fields(m[1]), tag)
	}
}

// mustBeNewer checks that a module, which is a path and a version, has a pseudo-version that sorts just above tag.
func mustBeNewer(t *testing.T, when string, module []string, tag string) {
	t.Helper()
	want := tag + ".0."
	if !strings.Contains(tag, "-") {
		dot := strings.LastIndex(tag, ".")
		patch, _ := strconv.Atoi(tag[dot+1:])
		want = fmt.Sprintf("%s.%d-0.", tag[:dot], patch+1)
	}
	if !strings.HasPrefix(module[1], want) {
		t.Errorf("%s: %s is at %s, which is not newer than %s", when, module[0], module[1], tag)
	}
}

// installAsSubmodule follows the recipe in the manual, and builds a clone of the result.
func (s *user) installAsSubmodule(t *testing.T, repo *repository) {
	readme := repo.read("README.md")
	goMod := regexp.MustCompile("(?s)```text\n(module app\n.*?)```").FindStringSubmatch(repo.read("docs/reference/install.md"))
	if goMod == nil {
		t.Fatal("the page has no go.mod")
	}
	app := &repository{t, t.TempDir()}
	app.git("init", "--quiet")
	s.write(t, app.dir, programs(t, readme)[0])
	if err := os.WriteFile(filepath.Join(app.dir, "go.mod"), []byte(goMod[1]), 0o666); err != nil {
		t.Fatal(err)
	}
	const local = "protocol.file.allow=always" // the submodule is a directory here
	app.git("-c", local, "submodule", "--quiet", "add", repo.dir, "third_party/pawl")
	s.run(t, app.dir, "go", "mod", "tidy")
	app.git("add", "--all")
	app.git("commit", "--quiet", "-m", "Use pawl")

	teammate := t.TempDir()
	app.git("-c", local, "clone", "--quiet", "--recurse-submodules", app.dir, teammate)
	s.run(t, teammate, "go", "build", "-mod=readonly", "-o", os.DevNull, ".")
}

// installCommand checks that go install makes a pawl that knows its version, and locks. It returns its path.
func (s *user) installCommand(t *testing.T, query, version string) string {
	dir := t.TempDir()
	s.run(t, dir, "env", "GOBIN="+dir, "go", "install", query)
	for _, args := range [][]string{{"version"}, {"--version"}} {
		if out := s.run(t, dir, filepath.Join(dir, "pawl"), args...); !strings.HasPrefix(out, "pawl "+version+" ") {
			t.Errorf("pawl %s prints %q, want the version %s", args[0], out, version)
		}
	}
	if out := s.run(t, dir, filepath.Join(dir, "pawl"), "run", "--backend", "file:"+dir+"/locks", "x", "echo",
		"locked"); out != "locked\n" {
		t.Errorf("pawl run printed %q", out)
	}
	return filepath.Join(dir, "pawl")
}

// goRedisProgram uses everything that pawl offers over go-redis.
const goRedisProgram = `package main

import (
	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/goredis/redisfence"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/redis/go-redis/v9"
)

func main() {
	client := redis.NewClient(&redis.Options{})
	pawl.New(redlock.New([]driver.Driver{
		goredis.New(client, &goredis.Options{Prefix: "locks:"}),
		goredis.NewRedisson(client, &goredis.Options{Fenced: true}),
		goredis.NewPlain(client, &goredis.PlainOptions{Fenced: true}),
	}, nil))
	redisfence.New(client, nil)
}
`

// programs are the blocks of a page that can be pasted into a file and run.
func programs(t *testing.T, page string) []string {
	var found []string
	for _, b := range regexp.MustCompile("(?s)```go\n(package main\n.*?)```").FindAllStringSubmatch(page, -1) {
		found = append(found, b[1])
	}
	if len(found) == 0 {
		t.Fatal("the page has no whole program")
	}
	return found
}

// importAll builds a program with every package of a module that is meant for programs, and returns its directory.
func (s *user) importAll(t *testing.T, module, version string) string {
	dir := s.newModule(t, "package main\n\nfunc main() {}\n")
	s.run(t, dir, "go", "get", module+"@"+version)
	var text strings.Builder
	text.WriteString("package main\n\nimport (\n")
	for line := range strings.Lines(s.run(t, dir, "go", "list", "-e", "-f",
		"{{if .GoFiles}}{{.Name}} {{.ImportPath}}{{end}}", module+"/...")) {
		name, path, _ := strings.Cut(strings.TrimSpace(line), " ")
		if name != "" && name != "main" && !strings.Contains(path, "/internal/") && !strings.Contains(path, "test") {
			fmt.Fprintf(&text, "\t_ %q\n", path)
		}
	}
	text.WriteString(")\n\nfunc main() {}\n")
	s.write(t, dir, text.String())
	s.run(t, dir, "go", "get", ".")
	s.run(t, dir, "go", "build", "-o", os.DevNull, ".")
	return dir
}

// use imports a module, and moves to the next version.
func (s *user) use(t *testing.T, module, version, next string) {
	dir := s.importAll(t, module, version)
	if module != root+"/cmd/pawl" { // A command is not imported, so it may require anything.
		s.checkRequirements(t, dir, module, version)
	}
	s.run(t, dir, "go", "get", module+"@"+next)
	s.run(t, dir, "go", "build", "-o", os.DevNull, ".")
	if list := s.run(t, dir, "go", "list", "-m", root+"..."); !strings.Contains(list, next) ||
		strings.Contains(list, version) {
		t.Errorf("after the upgrade of %s there is %s", module, list)
	}
}

// checkRequirements fails if a module requires another that its packages do not import: a requirement
// of its tests would upgrade that module in every program that uses pawl. The program in dir must import all of it.
// The root module, which includes kubelock, may require only golang.org/x/text.
//
// The tests of goredis compare both libraries. It may require the rueidis that redislock requires, which every program
// with goredis has in its module graph anyway.
func (s *user) checkRequirements(t *testing.T, dir, module, version string) {
	file := strings.TrimSpace(s.run(t, dir, "go", "list", "-m", "-f", "{{.GoMod}}", module))
	var mod struct {
		Require []struct {
			Path     string
			Version  string
			Indirect bool
		}
	}
	if err := json.Unmarshal([]byte(s.run(t, dir, "go", "mod", "edit", "-json", file)), &mod); err != nil {
		t.Fatal(err)
	}
	imported := strings.Fields(s.run(t, dir, "go", "list", "-e", "-f", `{{join .Deps " "}}`, module+"/..."))
	for _, r := range mod.Require {
		if module == root && r.Path != "golang.org/x/text" {
			t.Errorf("the root module may require only golang.org/x/text, but requires %s", r.Path)
		}
		provides := func(path string) bool { return path == r.Path || strings.HasPrefix(path, r.Path+"/") }
		if module == root+"/redislock/goredis" && r.Path == rueidis {
			edge := fmt.Sprintf("%s/redislock@%s %s@%s\n", root, version, rueidis, r.Version)
			if !strings.Contains(s.run(t, dir, "go", "mod", "graph"), edge) {
				t.Errorf("%s requires rueidis %s, and redislock does not", module, r.Version)
			}
			continue
		}
		if !r.Indirect && !slices.ContainsFunc(imported, provides) {
			t.Errorf("%s requires %s, which only its tests use", module, r.Path)
		}
	}
}
