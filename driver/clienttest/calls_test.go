package clienttest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// localCalls return an error, but none of a request.
var localCalls = []string{"Client.Close", "Lease.Err", "Leases.Err"}

func TestEveryCallIsListed(t *testing.T) {
	listed := slices.Clone(localCalls)
	for _, e := range exportedCalls {
		listed = append(listed, e.name)
	}
	declared := callsThatCanFail(t)
	for _, name := range declared {
		if !slices.Contains(listed, name) {
			t.Errorf("%s can fail: add it to exportedCalls, or to localCalls if it sends no request", name)
		}
	}
	for _, name := range listed {
		if !slices.Contains(declared, name) {
			t.Errorf("%s is listed, but package pawl does not have it", name)
		}
	}
}

// callsThatCanFail returns the exported functions and methods of package pawl that return or yield an error.
func callsThatCanFail(t *testing.T) (names []string) {
	files, err := filepath.Glob("../../*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		tree, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range tree.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || !f.Name.IsExported() || f.Name.Name == "Unwrap" || !returnsError(f) {
				continue
			}
			if name := qualifiedName(f); token.IsExported(name) {
				names = append(names, name)
			}
		}
	}
	return names
}

func returnsError(f *ast.FuncDecl) bool {
	return f.Type.Results != nil && slices.ContainsFunc(f.Type.Results.List, func(result *ast.Field) bool {
		return strings.Contains(types.ExprString(result.Type), "error")
	})
}

func qualifiedName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	receiver := strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")
	if receiver == "target" { // every type of lock embeds it
		receiver = "Mutex"
	}
	return receiver + "." + f.Name.Name
}
