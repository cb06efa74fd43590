package analyzer

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
)

// callback is a function literal that pawl runs under a lock: that of Do, TryDo, Once, Run, fence.Do and the like.
type callback struct {
	*function
	body   *ast.BlockStmt
	params *types.Tuple
	outer  ast.Expr // the context that pawl was given
	pool   ast.Expr // the pool that pawl was given, if the callback receives a transaction
}

// checkCallback checks the callback of call. Such a call takes a context first and the function last, and the function
// takes a context too.
func (c *checker) checkCallback(f *function, call *ast.CallExpr) {
	if len(call.Args) < 2 || !isContext(f.info.TypeOf(call.Args[0])) {
		return
	}
	literal, ok := ast.Unparen(call.Args[len(call.Args)-1]).(*ast.FuncLit)
	if !ok {
		return
	}
	params := f.info.TypeOf(literal).(*types.Signature).Params()
	if params.Len() == 0 || !isContext(params.At(0).Type()) {
		return
	}
	cb := callback{function: f, body: literal.Body, params: params, outer: call.Args[0]}
	pool := slices.IndexFunc(call.Args, func(e ast.Expr) bool { return isPool(f.info.TypeOf(e)) })
	if pool >= 0 && params.Len() == 2 {
		cb.pool = f.chainStart(call.Args[pool])
	}
	ast.Inspect(cb.body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt, *ast.DeferStmt:
			return false // may be meant to outlive the lock or the transaction
		case *ast.CallExpr:
			c.checkContext(cb, n)
			c.checkPool(cb, n)
		}
		return true
	})
}

// checkContext reports the outer context in a call of the callback. A callback that uses its own context may also have
// a reason to watch the outer one, or to use its parent.
func (c *checker) checkContext(cb callback, call *ast.CallExpr) {
	if cb.calleeIs(call, "context", "WithoutCancel") {
		return
	}
	ignoresOwn := !cb.uses(cb.body, cb.params.At(0))
	isOuter := func(e ast.Expr) bool { return cb.sameValue(e, cb.outer) || ignoresOwn && cb.isParent(e) }
	for _, arg := range call.Args {
		if isOuter(arg) {
			c.report(outerContext, arg, cb.useInner(call, arg)...)
		}
	}
	if method, ok := call.Fun.(*ast.SelectorExpr); ok && ignoresOwn && method.Sel.Name == "Done" && isOuter(method.X) {
		c.report(outerContext, method.X)
	}
}

// isParent reports whether the outer context was derived from e by a function of package context.
func (cb callback) isParent(e ast.Expr) bool {
	derived, ok := cb.resolve(cb.outer).(*ast.CallExpr)
	return ok && cb.calleeIs(derived, "context", "WithCancel", "WithTimeout", "WithDeadline") &&
		cb.sameValue(e, derived.Args[0])
}

// checkPool reports a statement on the pool, and the pool as an argument if the callback ignores its transaction.
func (c *checker) checkPool(cb callback, call *ast.CallExpr) {
	if cb.pool == nil {
		return
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	if ok && cb.sameValue(cb.chainStart(method.X), cb.pool) && cb.runsStatement(call, method.Sel.Name) {
		c.report(outerPool, method.X, cb.useTransaction(call, method.X)...)
	}
	if cb.uses(cb.body, cb.params.At(1)) || cb.isGORM(call) {
		return
	}
	for _, arg := range call.Args {
		if cb.sameValue(cb.chainStart(arg), cb.pool) && isPool(cb.info.TypeOf(arg)) {
			c.report(outerPool, arg)
		}
	}
}

// runsStatement reports whether a call of a pool's method sends a statement. Most methods of GORM only build one, perhaps
// as a subquery.
func (f *function) runsStatement(call *ast.CallExpr, method string) bool {
	if f.isGORM(call) {
		return gormStatementMethod.MatchString(method)
	}
	return statementMethod.MatchString(method)
}

var (
	statementMethod     = regexp.MustCompile(`^(Exec|Query|QueryRow|Prepare)(Context)?$|^(SendBatch|CopyFrom)$`)
	gormStatementMethod = regexp.MustCompile(`^(Create|Find|First|Update)|` +
		`^(Save|Take|Last|Delete|Count|Row|Rows|Scan|Pluck|Exec|Append|Replace|Clear|Transaction|Begin|Connection)$`)
)

// chainStart returns the db at the start of a chain of GORM's calls, such as db.Where(…) or gorm.G[T](db), or else e.
func (f *function) chainStart(e ast.Expr) ast.Expr {
	call, ok := ast.Unparen(e).(*ast.CallExpr)
	if !ok || !f.isGORM(call) {
		return e
	}
	if f.calleeIs(call, gormPath, "G") {
		return f.chainStart(call.Args[0])
	}
	if method, ok := call.Fun.(*ast.SelectorExpr); ok {
		return f.chainStart(method.X)
	}
	return e
}

const gormPath = "gorm.io/gorm"

func (f *function) isGORM(call *ast.CallExpr) bool {
	callee := f.callee(call)
	return callee != nil && pathOf(callee) == gormPath
}

func isContext(t types.Type) bool { return isType(t, "context", "Context") }

func isPool(t types.Type) bool {
	return isType(t, "database/sql", "DB") || isType(t, "github.com/jackc/pgx/v5/pgxpool", "Pool") || isType(t, gormPath, "DB")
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
