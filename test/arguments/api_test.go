package arguments

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// exempt says why a function needs no case.
var exempt = map[string]string{
	"pawl.Job.RerunnableTicks":     "its receiver is a result of pawl, not an argument",
	"pawl.Job.Recent":              "its receiver is a result of pawl, not an argument",
	"pawl.Job.RerunnableTick":      "its receiver is a result of pawl, not an argument",
	"pawl.Job.AllOutstandingTicks": "its receiver is a result of pawl, not an argument",
	"pawl.Job.OutstandingTicks":    "its receiver is a result of pawl, not an argument",
	"fence.Refused":                "it reads no string of the lease",
	"fence.WithLease":              "the lease stays the caller's, as any value of a context does",
	"fence.WithSharedLease":        "the lease stays the caller's, as any value of a context does",
	"fence/sqltx.Dialect.Place":    "it may return its argument, as strings.ReplaceAll does",

	"idempotency/ginidempotency.Middleware":   "its text goes only to idempotency.Middleware, which has a case",
	"idempotency/echo4idempotency.Middleware": "its text goes only to idempotency.Middleware, which has a case",
	"idempotency/echo5idempotency.Middleware": "its text goes only to idempotency.Middleware, which has a case",

	"fence/gormfence.DoIn":         "it only passes its strings to package fence",
	"fence/gormfence.OnceInTx":     "it only passes its strings to package record",
	"fence/gormfence.OnceFenced":   "it only passes its strings to package record",
	"fence/gormfence.OnceFencedIn": "it only passes its strings to package record",
}

func TestEveryFunctionWithTextHasACase(t *testing.T) {
	all := cases{}
	for _, group := range []cases{lockCases, operatorCases, jobCases, gateCases, httpCases, sqlCases, redisCases, pgxCases} {
		maps.Copy(all, group)
	}

	found := parseAPI(t).functionsWithText()
	for _, name := range found {
		if all[name] == nil && exempt[name] == "" {
			t.Errorf("%s takes a string or a byte slice: add a case for it", name)
		}
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(all)), maps.Keys(exempt)) {
		if !slices.Contains(found, name) {
			t.Errorf("%s is listed, but is no function that takes a string or a byte slice", name)
		}
	}
}

var (
	// The backends are left out: they get their names from the client, and driverCases has their constructors.
	coveredDirectory = regexp.MustCompile(`^\.$|^(fence|record|idempotency|cronlock)\b|fence$`)
	privateDirectory = regexp.MustCompile(`(^\..+|^internal|^testdata|test)$`)
)

// api has the declarations of the packages. A package is named by its directory, and the root by "pawl".
type api struct {
	functions map[string][]*ast.FuncDecl // by package
	types     map[string]ast.Expr        // by package and name
}

func parseAPI(t *testing.T) api {
	const root = "../.."
	a := api{functions: map[string][]*ast.FuncDecl{}, types: map[string]ast.Expr{}}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && privateDirectory.MatchString(path.Base(name)):
			return fs.SkipDir
		case path.Ext(name) != ".go", strings.HasSuffix(name, "_test.go"), !coveredDirectory.MatchString(path.Dir(name)):
			return nil
		}

		file, err := parser.ParseFile(token.NewFileSet(), path.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		a.add(strings.Replace(path.Dir(name), ".", "pawl", 1), file)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func (a api) add(pkg string, file *ast.File) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			a.functions[pkg] = append(a.functions[pkg], node)
			return false
		case *ast.TypeSpec:
			a.types[pkg+"."+node.Name.Name] = node.Type
		}
		return true
	})
}

// functionsWithText returns the exported functions and methods that get text in a parameter or in their receiver.
func (a api) functionsWithText() (names []string) {
	for pkg, functions := range a.functions {
		for _, f := range functions {
			name := f.Name.Name
			if !ast.IsExported(name) || slices.Contains([]string{"Error", "Is", "Unwrap", "String"}, name) {
				continue
			}

			if f.Recv != nil {
				receiver := strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")
				if !ast.IsExported(receiver) && receiver != "target" { // The lock types embed a target.
					continue
				}
				name = receiver + "." + name
			}
			if a.anyHasText(pkg, f.Recv) || a.anyHasText(pkg, f.Type.Params) {
				names = append(names, pkg+"."+name)
			}
		}
	}
	return names
}

func (a api) anyHasText(pkg string, fields *ast.FieldList) bool {
	return fields != nil && slices.ContainsFunc(fields.List, func(f *ast.Field) bool { return a.hasText(pkg, f.Type) })
}

// hasText reports whether a caller can pass a string or a byte slice in a value of this type.
func (a api) hasText(pkg string, typ ast.Expr) bool {
	switch typ := typ.(type) {
	case *ast.Ident:
		name := pkg + "." + typ.Name
		return typ.Name == "string" || typ.Name == "byte" || name == "http.Request" || name == "http.Response" ||
			a.hasText(pkg, a.types[name])
	case *ast.SelectorExpr:
		return a.hasText(types.ExprString(typ.X), typ.Sel)
	case *ast.StarExpr:
		return a.hasText(pkg, typ.X)
	case *ast.ArrayType:
		return a.hasText(pkg, typ.Elt)
	case *ast.Ellipsis:
		return a.hasText(pkg, typ.Elt)
	case *ast.MapType:
		return a.hasText(pkg, typ.Key) || a.hasText(pkg, typ.Value)
	case *ast.FuncType:
		return a.anyHasText(pkg, typ.Results)
	case *ast.InterfaceType:
		return a.anyHasText(pkg, typ.Methods)
	case *ast.StructType:
		return slices.ContainsFunc(typ.Fields.List, func(f *ast.Field) bool {
			isVisible := f.Names == nil || slices.ContainsFunc(f.Names, (*ast.Ident).IsExported)
			return isVisible && a.hasText(pkg, f.Type)
		})
	}
	return false
}
