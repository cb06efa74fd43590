package console

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// goTerms matches a qualified or mixed-case name, an import, a package, and the names of some functions and options.
var goTerms = regexp.MustCompile(`\b[A-Za-z]\w*\.[A-Z][a-z]|\b[A-Z][a-z]+[A-Z][a-z]\w*|` +
	`\b(import|package|New|Open|Jitter|Prefix|Options|Ahead)\b`)

// otherNames are not those of Go.
var otherNames = regexp.MustCompile(`ZooKeeper|PgBouncer|ShedLock|TryLock|LeaseDuration|ClientRead|s3:\w+|kms:\w+|` +
	`PrivateTmp|StateDirectory|` +
	`IfAvailable|ExecCredential|CronJob|PowerShell|America/New_York`)

// literals returns the texts in the source of the command and of the parts of pawl that it links, with their positions.
// Literals that are joined by + count as one.
func literals(t *testing.T) map[string]string {
	const format = `{{if .Module}}{{if .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}{{end}}`
	files, err := exec.Command("go", "list", "-deps", "-f", format, "../..").Output()
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	positions := token.NewFileSet()
	for line := range strings.Lines(string(files)) {
		path := strings.TrimSpace(line)
		if path == "" || strings.HasSuffix(path, "/reword.go") {
			continue
		}
		file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			text, ok := textOf(n)
			if ok && strings.Contains(text, " ") {
				found[text] = positions.Position(n.Pos()).String()
			}
			return !ok
		})
	}
	return found
}

// textOf returns the value of a string literal, or of a sum with one. Any other operand counts as an ellipsis.
func textOf(n ast.Node) (string, bool) {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(n.Value)
		return text, err == nil && n.Kind == token.STRING
	case *ast.BinaryExpr:
		left, leftOK := textOf(n.X)
		right, rightOK := textOf(n.Y)
		return left + right, n.Op == token.ADD && (leftOK || rightOK)
	}
	return "…", false
}

// A new message of the library that names a part of its API needs a rewording, or a line in testdata/unreworded.txt.
func TestNoMessageAdvisesGo(t *testing.T) {
	list, err := os.ReadFile("testdata/unreworded.txt")
	if err != nil {
		t.Fatal(err)
	}
	exempt := slices.DeleteFunc(strings.Split(string(list), "\n"), func(s string) bool { return s == "" || s[0] == '#' })
	all := literals(t)
	for text, position := range all {
		isExempt := slices.ContainsFunc(exempt, func(part string) bool { return strings.Contains(text, part) })
		if term := goTerms.FindString(otherNames.ReplaceAllString(Reword(text), "")); term != "" && !isExempt {
			t.Errorf("%s: the command may print %q in: %.200q", position, term, text)
		}
	}
	for _, r := range rewordings {
		used := false
		for text := range all {
			used = used || strings.Contains(text, r[0])
		}
		if !used {
			t.Errorf("no message has the phrase %q any more", r[0])
		}
	}
}
