package analyzer

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"

	"golang.org/x/tools/go/analysis"
)

// checkCallback checks a function literal that pawl runs under a lock: that of Do, TryDo, Once, Run, fence.Do and the
// like. Such a call takes a context first and the function last, and the function takes a context too.
func (c *checker) checkCallback(f *function, call *ast.CallExpr) {
	if len(call.Args) < 2 || !isContext(f.info.TypeOf(call.Args[0])) {
		return
	}
	callback, ok := ast.Unparen(call.Args[len(call.Args)-1]).(*ast.FuncLit)
	if !ok {
		return
	}
	params := f.info.TypeOf(callback).(*types.Signature).Params()
	if params.Len() == 0 || !isContext(params.At(0).Type()) {
		return
	}
	pool := slices.IndexFunc(call.Args, func(e ast.Expr) bool { return isPool(f.info.TypeOf(e)) })
	ast.Inspect(callback.Body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt, *ast.DeferStmt:
			return false // may be meant to outlive the lock or the transaction
		case *ast.CallExpr:
			if !f.calleeIs(n, "context", "WithoutCancel") {
				for _, arg := range n.Args {
					if f.sameValue(arg, call.Args[0]) {
						c.report(outerContext, arg, c.useInstead(params.At(0), arg)...)
					}
				}
			}
			method, ok := n.Fun.(*ast.SelectorExpr)
			if ok && pool >= 0 && params.Len() == 2 && f.sameValue(method.X, call.Args[pool]) &&
				statementMethod.MatchString(method.Sel.Name) {
				c.report(outerPool, method.X, c.useInstead(params.At(1), method.X)...)
			}
		}
		return true
	})
}

var statementMethod = regexp.MustCompile(`^(Exec|Query|QueryRow|Prepare)(Context)?$|^(SendBatch|CopyFrom)$`)

func isContext(t types.Type) bool { return isType(t, "context", "Context") }

func isPool(t types.Type) bool {
	return isType(t, "database/sql", "DB") || isType(t, "github.com/jackc/pgx/v5/pgxpool", "Pool")
}

// sameValue reports whether a and b are the same variable, field or call without arguments.
func (f *function) sameValue(a, b ast.Expr) bool {
	switch a := ast.Unparen(a).(type) {
	case *ast.Ident:
		b, ok := ast.Unparen(b).(*ast.Ident)
		return ok && f.info.Uses[a] != nil && f.info.Uses[a] == f.info.Uses[b]
	case *ast.SelectorExpr:
		b, ok := ast.Unparen(b).(*ast.SelectorExpr)
		return ok && a.Sel.Name == b.Sel.Name && f.sameValue(a.X, b.X)
	case *ast.CallExpr:
		b, ok := ast.Unparen(b).(*ast.CallExpr)
		return ok && len(a.Args) == 0 && len(b.Args) == 0 && f.sameValue(a.Fun, b.Fun)
	}
	return false
}

// useInstead suggests param in the place of e, if it has a name that is visible there.
func (c *checker) useInstead(param *types.Var, e ast.Expr) []analysis.SuggestedFix {
	if _, visible := c.Pkg.Scope().Innermost(e.Pos()).LookupParent(param.Name(), e.Pos()); visible != param {
		return nil
	}
	return []analysis.SuggestedFix{replace("Use "+param.Name(), e, param.Name())}
}
