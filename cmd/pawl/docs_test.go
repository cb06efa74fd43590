//go:build linux

package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file holds every page of the repository to what it says: its Go code compiles, its commands run or name what
// there is, its links lead somewhere, and a Chinese page shows the same code as the English one. What the programs of
// docs/pitfalls.md do is tested in test/pitfalls.

const root = "../.."

// pages are all pages, by their path from the root.
func pages(t *testing.T) map[string]string {
	t.Helper()
	out, err := exec.Command("git", "-C", root, "ls-files", "--cached", "--others", "--exclude-standard",
		"*.md").Output()
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for name := range strings.Lines(string(out)) {
		name = strings.TrimSpace(name)
		if text, err := os.ReadFile(filepath.Join(root, name)); err == nil { // else it was just deleted
			all[name] = string(text)
		}
	}
	return all
}

// blocks are the fenced blocks of a page in a language.
func blocks(page, language string) (code []string) {
	for _, m := range regexp.MustCompile("(?sm)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(page, -1) {
		code = append(code, m[1])
	}
	return code
}

// excerpt matches a block that is copied from a file of the repository, where it is compiled and tested. It may be a part
// of a function's body, without the first tab of each line.
var excerpt = regexp.MustCompile("(?sm)^<!-- from: (\\S+) -->\n```(?:go|java)\n(.*?)^```$")

func TestExcerptsMatchTheirSource(t *testing.T) {
	t.Parallel()
	n := 0
	for name, page := range pages(t) {
		for _, m := range excerpt.FindAllStringSubmatch(page, -1) {
			n++
			indented := regexp.MustCompile(`(?m)^.`).ReplaceAllString(m[2], "\t$0")
			if source, err := os.ReadFile(filepath.Join(root, m[1])); err != nil {
				t.Errorf("%s: %v", name, err)
			} else if !strings.Contains(string(source), m[2]) && !strings.Contains(string(source), indented) {
				t.Errorf("%s shows code that is not in %s:\n%s", name, m[1], m[2])
			}
		}
	}
	if n < 10 {
		t.Errorf("only %d excerpts found: has the form of the pages changed?", n)
	}
}

// Any other snippet is compiled as the body of a function. What it uses and does not define is declared here, or in a comment
// of its page, which may also say which package a name means:
//
//	<!-- code:
//	import redislock github.com/bsm/redislock
//	var sell func(context.Context) error
//	-->
const given = `
var ctx context.Context
var client *redis.Client
var db *sql.DB
var locks *pawl.Client
var report, work func(context.Context) error
`

// packages are the imports of snippets. Those that begin with a dot are pawl's.
var packages = map[string]string{
	"context": "context", "errors": "errors", "fmt": "fmt", "http": "net/http", "os": "os", "slog": "log/slog",
	"signal": "os/signal", "syscall": "syscall", "log": "log", "sync": "sync", "memlock": "./memlock",
	"sql": "database/sql", "time": "time", "cron": "github.com/robfig/cron/v3",
	"gocron": "github.com/go-co-op/gocron/v2", "redis": "github.com/redis/go-redis/v9",
	"redsync": "github.com/go-redsync/redsync/v4", "redsyncredis": "github.com/go-redsync/redsync/v4/redis/goredis/v9",
	"rueidis": "github.com/redis/rueidis", "pawl": ".", "admin": "./admin", "cronlock": "./cronlock",
	"driver": "./driver", "etcdlock": "./etcdlock", "fence": "./fence", "filelock": "./filelock",
	"gocronlock": "./cronlock/gocronlock", "goredis": "./redislock/goredis", "plain": "./redislock/plain",
	"record": "./record", "redislock": "./redislock", "redlock": "./redlock", "sqllock": "./sqllock",
	"tables": "./sqllock/tables", "zklock": "./zklock",
}

// program is a file that compiles if the snippet does.
func program(page, snippet, name string) string {
	if strings.HasPrefix(snippet, "package ") {
		return snippet
	}
	imports, declared := maps.Clone(packages), given
	for _, m := range regexp.MustCompile(`(?s)<!-- code:(.*?)-->`).FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(m[1]) {
			if f := strings.Fields(line); len(f) == 3 && f[0] == "import" {
				imports[f[1]] = f[2]
			} else if len(f) > 2 {
				declared = regexp.MustCompile(`(?m)^var `+f[1]+` .*\n`).ReplaceAllString(declared, "") + line + "\n"
			}
		}
	}
	if !strings.Contains(snippet, "client") { // Its type has so many methods that it takes a second to compile.
		declared = regexp.MustCompile(`(?m)^var client .*\n`).ReplaceAllString(declared, "")
	}
	body := fmt.Sprintf("func _() error {\n//line %s:1\n%s\nreturn nil\n}\n", name, snippet)
	text, used := "package page\n", regexp.MustCompile(`//.*`).ReplaceAllString(declared+body, "")
	for _, p := range slices.Sorted(maps.Keys(imports)) {
		if regexp.MustCompile(`\b` + p + `\.[A-Z]`).MatchString(used) {
			path := imports[p]
			if ours, ok := strings.CutPrefix(path, "."); ok {
				path = "github.com/pawl-lock/pawl" + ours
			}
			text += fmt.Sprintf("import %s %q\n", p, path)
		}
	}
	return text + declared + body
}

func TestPagesCompile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	// The snippets are one more module in a copy of the workspace.
	top, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"go.work", "go.work.sum"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		write(name, regexp.MustCompile(`(?m)^\t\.`).ReplaceAllString(string(text),
			"\t"+top+"/.")+map[string]string{"go.work": "\nuse ./pages\n"}[name])
	}
	write("pages/go.mod", "module pages\n\ngo 1.27.0\n")
	n := 0
	for name, page := range pages(t) {
		if strings.HasPrefix(name, "docs/pitfalls") || strings.HasSuffix(name, ".zh-CN.md") {
			continue
		}
		for i, snippet := range blocks(excerpt.ReplaceAllString(page, ""), "go") {
			n++
			write(fmt.Sprintf("pages/p%d/page.go", n), program(page, snippet, fmt.Sprintf("%s, snippet %d", name, i+1)))
		}
	}
	if n < 10 {
		t.Errorf("only %d snippets found: has the form of the pages changed?", n)
	}
	build := []string{"build", "-gcflags=-e -N -l", "./..."} // all errors, and no optimization
	c := exec.Command("go", build...)
	c.Dir = filepath.Join(dir, "pages")
	c.Env = append(os.Environ(), "GOWORK="+filepath.Join(dir, "go.work"))
	out, err := c.CombinedOutput()
	for line := range strings.Lines(string(out)) {
		isProgress := strings.HasPrefix(line, "#") || strings.HasPrefix(line, "go: downloading ")
		if !isProgress && !strings.Contains(line, "declared and not used") {
			t.Error(strings.TrimSpace(line))
		}
	}
	if err != nil && len(out) == 0 {
		t.Error(err)
	}
}

// TestPagesCompile compiles the programs that this test demands.
func TestPagesOfBackendsHaveOneOrder(t *testing.T) {
	t.Parallel()
	all := pages(t)
	want := []string{"## Install", "## Connect", "## Required settings", "## What a failure costs", "## Limits"}
	for _, backend := range []string{"redis", "redlock", "sql", "etcd", "zookeeper", "kubernetes", "s3", "files"} {
		name := "docs/backends/" + backend + ".md"
		if got := regexp.MustCompile(`(?m)^## .*`).FindAllString(all[name], -1); !slices.Equal(got, want) {
			t.Errorf("%s has the sections %q, want %q", name, got, want)
		}
		if code := blocks(all[name], "go"); len(code) == 0 || !strings.HasPrefix(code[0], "package main\n") {
			t.Errorf("%s does not begin with a complete program", name)
		}
	}
}

// Blocks that need neither a server nor this repository are run, in a directory of their own.
func TestPagesRun(t *testing.T) {
	t.Parallel()
	ran := 0
	printed := map[string]string{} // by the blocks of each page
	for name, page := range pages(t) {
		for _, block := range blocks(page, "sh") {
			if strings.HasSuffix(name, ".zh-CN.md") ||
				regexp.MustCompile(`(?m)://|\./|^(go|make) `).MatchString(block) {
				continue
			}
			ran++
			s := onFiles(t)
			c := exec.Command("sh", "-eu", "-c", block)
			c.Dir, c.Env = s.dir, append(os.Environ(), s.env...)
			out, err := c.CombinedOutput()
			if err != nil {
				t.Errorf("%s: %v: %s\n%s", name, err, block, out)
			}
			printed[name] += string(out)
		}
	}

	const guide = "docs/guides/command.md"
	for _, want := range []string{"deploying with token ", "two words\n$HOME\n*\n", `"release 1.4"`, "state:    free"} {
		if !strings.Contains(printed[guide], want) {
			t.Errorf("%s: the examples printed %q, want %q in it", guide, printed[guide], want)
		}
	}
	if ran < 2 {
		t.Errorf("only %d blocks of commands were run: has the form of the pages changed?", ran)
	}
}

// The example that reads its URL from a file never falls back to the default backend, which excludes no other machine.
func TestPagesReadTheURLFromAFile(t *testing.T) {
	t.Parallel()
	all := blocks(pages(t)["docs/guides/command.md"], "sh")
	i := slices.IndexFunc(all, func(block string) bool { return strings.Contains(block, "/etc/pawl/backend") })
	if i < 0 {
		t.Fatal("docs/guides/command.md has no such example")
	}
	example := strings.NewReplacer("/etc/pawl/", "", "./backup.sh", "touch ran").Replace(all[i])
	s := onFiles(t)
	ran := func() bool {
		s.startCommand(exec.Command("sh", "-c", example)).code()
		return s.exists("ran")
	}

	if ran() {
		t.Fatal("the command has run without the file")
	}
	s.script("backend", "")
	if ran() {
		t.Fatal("the command has run with an empty file")
	}
	s.script("backend", "file://"+s.path("other")+"\n")
	if !ran() || !s.exists("other") {
		t.Error("the command has not run on the backend that the file names")
	}
}

// A command on a page names a target of make, a package with its test, or a command of pawl with its flags, that there
// are.
func TestPagesName(t *testing.T) {
	t.Parallel()
	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	help := map[string]string{}
	for name, page := range pages(t) {
		if name == "CHANGELOG.md" { // It may name what was deleted.
			continue
		}
		commands := regexp.MustCompile(
			"(?m)(?:^    |`)((?:make|go test|go run|pawl) [^ `\n][^`\n]*)").FindAllStringSubmatch(page, -1)
		for _, block := range blocks(page, "sh") {
			commands = append(commands, regexp.MustCompile(
				`(?m)^((?:make|go test|go run|pawl) .*)$`).FindAllStringSubmatch(block, -1)...)
		}
		for _, m := range commands {
			line, _, _ := strings.Cut(m[1], " #")
			words := strings.Fields(line)
			if len(words) < 2 {
				continue
			}
			switch words[0] {
			case "make":
				if words[1] != "test-NAME" && !hasTarget(string(makefile), words[1]) {
					t.Errorf("%s: %s: there is no such target", name, line)
				}
			case "go":
				checkGo(t, name, line)
			case "pawl":
				checkFlags(t, name, words, help)
			}
		}
	}
}

// hasTarget reports whether the Makefile has a rule for target, or makes one from its lists of names.
func hasTarget(makefile, target string) bool {
	for _, list := range regexp.MustCompile(`(?m)^(?:PARTS|NAMES) +=((?:.*\\\n)*.*)`).FindAllStringSubmatch(makefile, -1) {
		if name, ok := strings.CutPrefix(target, "test-"); ok && slices.Contains(strings.Fields(list[1]), name) {
			return true
		}
	}
	return regexp.MustCompile(`(?m)^([\w-]+ )*` + regexp.QuoteMeta(target) + `( [\w-]+)*:`).MatchString(makefile)
}

// checkGo looks for the packages and the test that a command names, from the root of the repository.
func checkGo(t *testing.T, name, line string) {
	var tests string
	for _, dir := range regexp.MustCompile(` (\./[\w/.-]*)`).FindAllStringSubmatch(line, -1) {
		if strings.Contains(dir[1], "...") {
			continue
		}
		files, _ := filepath.Glob(filepath.Join(root, dir[1], "*.go"))
		if len(files) == 0 {
			t.Errorf("%s: %s: there is no package %s", name, line, dir[1])
		}
		for _, f := range files {
			text, _ := os.ReadFile(f)
			tests += string(text)
		}
	}
	m := regexp.MustCompile(`-(?:run|bench)[ =](\w+)`).FindStringSubmatch(line)
	if m != nil && m[1] != "none" && !regexp.MustCompile(`func (Test|Benchmark)\w*`+
		strings.TrimPrefix(strings.TrimPrefix(m[1], "Test"), "Benchmark")).MatchString(tests) {
		t.Errorf("%s: %s: there is no such test", name, line)
	}
}

// checkFlags looks for a command's flags in its help.
func checkFlags(t *testing.T, name string, words []string, help map[string]string) {
	command := words[1]
	if !regexp.MustCompile(`^[a-z]+$`).MatchString(command) {
		return
	}
	if help[command] == "" {
		out, err := exec.Command("pawl", command, "--help").CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v: %v", name, words, err)
			return
		}
		help[command] = string(out)
	}
	for _, w := range words[2:] {
		if w == "--" {
			return
		}
		flag, _, _ := strings.Cut(strings.Trim(w, `,;.)'"`), "=")
		if strings.HasPrefix(flag, "-") && !regexp.MustCompile(`(^|[\s,])`+regexp.QuoteMeta(flag)+`\b`).MatchString(
			help[command]) {
			t.Errorf("%s: %s: pawl %s has no %s", name, strings.Join(words, " "), command, flag)
		}
	}
}

// The flags that the command's guide and reference explain are there.
func TestRunPage(t *testing.T) {
	t.Parallel()
	help, err := exec.Command("sh", "-ec",
		"for c in run acquire release ls job top serve doctor unlock delete-result migrate seckill; do pawl $c --help; done").Output()
	if err != nil {
		t.Fatal(err)
	}

	all := pages(t)
	for _, name := range []string{"docs/guides/command.md", "docs/reference/command.md"} {
		flags := regexp.MustCompile("`(--?[a-z][a-z-]*)").FindAllStringSubmatch(all[name], -1)
		for _, f := range flags {
			if !regexp.MustCompile(`(^|[ ,])`+regexp.QuoteMeta(f[1])+`\b`).Match(help) && f[1] != "-u" {
				t.Errorf("%s speaks of %s, which no command has", name, f[1])
			}
		}
		if len(flags) < 10 {
			t.Errorf("only %d flags found in %s: has its form changed?", len(flags), name)
		}
	}
}

// Links inside the repository lead to a file, and to a heading of it. Every page of docs can be found from its first
// one.
func TestPagesLink(t *testing.T) {
	t.Parallel()
	all := pages(t)
	for name := range all {
		if page, ok := strings.CutPrefix(name, "docs/"); ok && page != "README.md" &&
			!strings.HasSuffix(page, ".zh-CN.md") && !strings.Contains(all["docs/README.md"], "("+page) {
			t.Errorf("docs/README.md has no link to %s", page)
		}
	}
	for name, page := range all {
		for _, m := range regexp.MustCompile(`\]\(([^)#\s]*)(?:#([^)\s]*))?\)`).FindAllStringSubmatch(page, -1) {
			if strings.Contains(m[1], "://") || strings.HasPrefix(m[1], "mailto:") {
				continue
			}
			target := name
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(name), m[1])
			}
			if _, err := os.Stat(filepath.Join(root, target)); err != nil {
				t.Errorf("%s: a link leads to %s, which is not there", name, target)
			} else if m[2] != "" && !slices.Contains(anchors(all[target]), m[2]) {
				t.Errorf("%s: a link leads to %s#%s: no such heading", name, target, m[2])
			}
			if isForUsers(name) && strings.HasPrefix(target, "docs/internals/") {
				t.Errorf("%s: a link leads to %s, which is for contributors", name, target)
			}
		}
	}
}

// isForUsers reports whether users read a page. The index is for contributors too.
func isForUsers(name string) bool {
	return !regexp.MustCompile(`^(docs/internals/|docs/README|CONTRIBUTING|test/)`).MatchString(name)
}

// Messages, comments, scripts and alert rules name pages too, some with an anchor or with the title of a section.
func TestPagesThatOtherFilesName(t *testing.T) {
	t.Parallel()
	all := pages(t)
	out, err := exec.Command("git", "-C", root, "grep", "-I", `docs/.*\.md`, "--", ":!*.md", ":!cmd/pawl/docs_test.go").Output()
	if err != nil {
		t.Fatal(err)
	}

	mention := regexp.MustCompile(`(?:"([A-Z][^"\\]*)\\?" (?:in|of) )?(docs/[\w/.-]+\.md)(?:#([\w-]+))?`)
	for line := range strings.Lines(string(out)) {
		file, _, _ := strings.Cut(line, ":")
		for _, m := range mention.FindAllStringSubmatch(line, -1) {
			title, name, anchor := m[1], m[2], m[3]
			page, exists := all[name]
			switch {
			case !exists:
				t.Errorf("%s names %s, which is not there", file, name)
			case anchor != "" && !slices.Contains(anchors(page), anchor), title != "" && !strings.Contains(page, "# "+title+"\n"):
				t.Errorf("%s names %s: no such heading", file, m[0])
			}
		}
	}
}

// anchors are the names that GitHub gives to the headings of a page.
func anchors(page string) (names []string) {
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(page, -1) {
		name := regexp.MustCompile(`[^\p{L}\p{N}\s_-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		names = append(names, strings.ReplaceAll(name, " ", "-"))
	}
	return names
}

// A Chinese page shows the code, the commands and the output of the English one.
func TestChinesePages(t *testing.T) {
	t.Parallel()
	all := pages(t)
	for name, chinese := range all {
		english, ok := strings.CutSuffix(name, ".zh-CN.md")
		if !ok {
			continue
		}
		if want, got := blocks(all[english+".md"], `\w*`), blocks(chinese, `\w*`); !slices.Equal(want, got) {
			for i := range max(len(want), len(got)) {
				if i >= len(want) || i >= len(got) || want[i] != got[i] {
					t.Errorf("%s: block %d of %d is not the one of the English page, which has %d", name, i+1, len(got),
						len(want))
					break
				}
			}
		}
	}
}

// The program that the README shows can be run in the repository, too.
func TestReadmeProgram(t *testing.T) {
	t.Parallel()
	program, err := os.ReadFile(filepath.Join(root, "examples", "quickstart", "main.go"))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(blocks(pages(t)["README.md"], "go"), string(program)) {
		t.Error("README.md does not show examples/quickstart/main.go")
	}
}
