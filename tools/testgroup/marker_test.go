package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file finds the common forms of a safety assertion whose failure the runner would repeat, since it has no marker.

var (
	// safetyCondition matches a missing refusal, or tokens that do not rise.
	safetyCondition = regexp.MustCompile(`^(!errors\.Is\(.*, (\w+\.)?Err(Held|Done|Stale)\)|\S*\.Token(\(\))? <=? \S*\.Token(\(\))?)$`)
	failingCall     = regexp.MustCompile(`\.(Errorf?|Fatalf?|errorf|failf)\(`)
	// handled matches the marker or a helper that writes it, and a loop that polls until it succeeds.
	handled = regexp.MustCompile(`(?i)violat|== nil \{\s*break`)
)

// unmarked returns the lines of the safety assertions in source that have no marker. It also reads the two statements
// before each, since a test may deal with a success first.
func unmarked(t *testing.T, name, source string) (lines []int) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	text := func(from, to ast.Node) string {
		return source[files.Position(from.Pos()).Offset:files.Position(to.End()).Offset]
	}
	ast.Inspect(file, func(n ast.Node) bool {
		block, ok := n.(*ast.BlockStmt)
		if !ok {
			return true
		}
		for i, statement := range block.List {
			s, ok := statement.(*ast.IfStmt)
			if !ok || !slices.ContainsFunc(alternatives(s.Cond), safetyCondition.MatchString) {
				continue
			}
			fails := failingCall.MatchString(text(s.Body, s.Body))
			if fails && !handled.MatchString(text(block.List[max(i-2, 0)], s.Body)) {
				lines = append(lines, files.Position(s.Pos()).Line)
			}
		}
		return true
	})
	return lines
}

// alternatives returns the operands of a || b || c.
func alternatives(e ast.Expr) []string {
	if or, ok := e.(*ast.BinaryExpr); ok && or.Op == token.LOR {
		return append(alternatives(or.X), alternatives(or.Y)...)
	}
	return []string{types.ExprString(e)}
}

func TestSafetyAssertionsAreMarked(t *testing.T) {
	files := os.DirFS(root)
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name() == "testdata" || d.Name()[0] == '.'):
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go"):
			return nil
		}
		source, err := fs.ReadFile(files, name)
		isTest := strings.Contains(string(source), `"testing"`) || strings.HasSuffix(name, "_test.go")
		if isTest || strings.HasPrefix(name, "driver/") {
			for _, line := range unmarked(t, name, string(source)) {
				t.Errorf("%s:%d: begin the message of this assertion with the marker, or with testkit.ViolationIf", name, line)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestUnmarkedAssertionsAreFound(t *testing.T) {
	for statement, found := range map[string]bool{
		`if _, err := m.TryLock(ctx); !errors.Is(err, pawl.ErrHeld) { t.Fatal(err) }`:                            true,
		`if n != 1 || !errors.Is(guard.Claim("r", l), fence.ErrStale) { t.Error("accepted") }`:                   true,
		`if next.Token() <= first.Token() { t.Error("not larger") }`:                                             true,
		`if !errors.Is(err, pawl.ErrHeld) { t.Errorf("%s%v", testkit.ViolationIf(err == nil), err) }`:            false,
		`if err == nil { t.Fatal("VIOLATION: two holders") }; if !errors.Is(err, pawl.ErrHeld) { t.Fatal(err) }`: false,
		`if err != nil && !errors.Is(err, pawl.ErrHeld) { t.Fatal(err) }`:                                        false,
		`if !errors.Is(err, pawl.ErrHeld) { return err }`:                                                        false,
	} {
		if got := unmarked(t, "x.go", "package x; func f() {"+statement+"}"); (len(got) > 0) != found {
			t.Errorf("%s: found is %v, want %v", statement, !found, found)
		}
	}
}
