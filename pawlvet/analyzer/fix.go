package analyzer

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"time"

	"golang.org/x/tools/go/analysis"
)

// Nobody may review what -fix writes, so each function here returns no fix unless the code shows what its author meant.

func replace(message string, old ast.Node, text string) []analysis.SuggestedFix {
	return []analysis.SuggestedFix{{Message: message,
		TextEdits: []analysis.TextEdit{{Pos: old.Pos(), End: old.End(), NewText: []byte(text)}}}}
}

// moveTTL suggests giving SetNX the duration of an Expire that follows it at once and on every path. After other work,
// an Expire may be a delayed release.
func moveTTL(acquire, expire site) []analysis.SuggestedFix {
	if acquire.ttl == nil || expire.ttl == nil || !isGoRedis(acquire.clientPath()) || !isGoRedis(expire.clientPath()) {
		return nil
	}
	// A variable may change between the calls. Expire and SetNX also differ in how they round, and in what 0 means.
	value := acquire.info.Types[expire.ttl].Value
	if value == nil {
		return nil
	}
	ttl, _ := constant.Int64Val(constant.ToInt(value))
	if ttl <= 0 || time.Duration(ttl)%time.Second != 0 {
		return nil
	}
	declaredLater := contains(expire.ttl, func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		if !ok {
			return false
		}
		o := acquire.info.Uses[id]
		return o != nil && acquire.call.Pos() < o.Pos() && o.Pos() < expire.call.Pos()
	})
	if declaredLater || !acquire.followsAtOnce(acquire.command, expire.call) {
		return nil
	}
	return replace("Set the expiry in SetNX", acquire.ttl, types.ExprString(expire.ttl))
}

// followsAtOnce reports whether call is the next thing that happens whenever acquire has succeeded.
func (f *function) followsAtOnce(acquire *command, call *ast.CallExpr) bool {
	holding := func(e ast.Expr) truth { return f.whileHolding(acquire, e) }
	if f.reaches(acquire, call, holding) != isTrue {
		return false
	}
	return !contains(f.node, func(n ast.Node) bool {
		if n.Pos() < acquire.call.End() || n.End() > call.Pos() {
			return false
		}
		switch n := n.(type) {
		case *ast.UnaryExpr:
			if n.Op != token.ARROW {
				return false
			}
		case *ast.CallExpr, *ast.SendStmt, *ast.SelectStmt, *ast.ForStmt, *ast.RangeStmt, *ast.ReturnStmt,
			*ast.BranchStmt:
		default:
			return false
		}
		return f.reaches(acquire, n, holding) != isFalse
	})
}

// deferUnlock suggests a deferred Unlock after the error check, if the function unlocks at the end of its work and
// skips that only when it returns an error. A function without an Unlock may be meant to keep the lock.
func (l leaseFlow) deferUnlock(c *checker, body *ast.BlockStmt) []analysis.SuggestedFix {
	check, ok := l.nextStatement(l.start).(*ast.IfStmt)
	if !ok || l.parents[l.start] != body || l.failureTestedBy(check) != l.err || l.err == nil ||
		check.Init != nil || check.Else != nil || !endsInReturn(check.Body) {
		return nil
	}
	last := slices.IndexFunc(body.List, func(s ast.Stmt) bool { return s.Pos() > check.Pos() && l.alwaysUnlocks(s) })
	if last < 0 {
		return nil
	}
	mayKeepLock := contains(body, func(n ast.Node) bool {
		if n.Pos() < check.End() || n.End() > body.List[last].Pos() {
			return false
		}
		switch n := n.(type) {
		case *ast.GoStmt:
			return true
		case *ast.BranchStmt:
			return n.Tok == token.GOTO
		case *ast.ReturnStmt:
			branch, ok := l.parents[l.parents[n]].(*ast.IfStmt)
			return !ok || l.parents[n] != branch.Body || !l.uses(n, l.failureTestedBy(branch))
		}
		return false
	})
	if mayKeepLock {
		return nil
	}
	indent := strings.Repeat("\t", c.Fset.Position(check.Pos()).Column-1)
	return []analysis.SuggestedFix{{Message: "Defer Unlock", TextEdits: []analysis.TextEdit{{Pos: check.End(),
		End: check.End(), NewText: []byte("\n" + indent + "defer " + l.lease.Name() + ".Unlock()")}}}}
}

// failureTestedBy returns err for "if err != nil", and nil for any other condition.
func (f *function) failureTestedBy(branch *ast.IfStmt) types.Object {
	x, y, ifEqual := comparison(branch.Cond)
	if ifEqual != isFalse || !f.isNil(y) || !isError(f.info.TypeOf(x)) {
		return nil
	}
	return f.variable(x)
}

// alwaysUnlocks reports whether s calls Unlock outside any branch of its own.
func (l leaseFlow) alwaysUnlocks(s ast.Stmt) bool {
	return slices.ContainsFunc(l.calls, func(call *ast.CallExpr) bool {
		method, ok := call.Fun.(*ast.SelectorExpr)
		return ok && method.Sel.Name == "Unlock" && l.variable(method.X) == l.lease && l.alwaysRunsIn(s, call)
	})
}

// alwaysRunsIn reports whether n is inside outer, and in no nested block or case of it.
func (f *function) alwaysRunsIn(outer, n ast.Node) bool {
	for parent := range f.ancestors(n) {
		if parent == outer {
			return true
		}
		switch parent.(type) {
		case *ast.BlockStmt, *ast.CaseClause, *ast.CommClause:
			return false
		}
	}
	return false
}

// useInner suggests the callback's context in place of arg, the outer one, in a call that executes SQL. Any other call
// may start work that is meant to outlive the lock.
func (cb callback) useInner(call *ast.CallExpr, arg ast.Expr) []analysis.SuggestedFix {
	if !cb.sameValue(arg, cb.outer) || !cb.isPlainExec(call) { // a parent may have a later deadline
		return nil
	}
	return cb.useInstead(cb.params.At(0), arg)
}

// useTransaction suggests the callback's transaction in place of pool in a call that executes SQL, unless the callback
// may have rows open: a transaction runs one statement at a time.
func (cb callback) useTransaction(call *ast.CallExpr, pool ast.Expr) []analysis.SuggestedFix {
	opensRows := slices.ContainsFunc(cb.calls, func(e *ast.CallExpr) bool {
		callee := cb.callee(e)
		return callee != nil && encloses(cb.body, e) &&
			slices.Contains([]string{"Query", "QueryContext", "SendBatch"}, callee.Name())
	})
	if opensRows || !cb.isPlainExec(call) {
		return nil
	}
	return cb.useInstead(cb.params.At(1), pool)
}

// isPlainExec reports whether call is an Exec of database/sql or pgx that is in no branch of the callback. In a branch,
// it may record a failure, which must survive the rollback or the loss of the lock.
func (cb callback) isPlainExec(call *ast.CallExpr) bool {
	callee := cb.callee(call)
	return callee != nil && inModule(pathOf(callee), "database/sql", "github.com/jackc/pgx") &&
		strings.HasPrefix(callee.Name(), "Exec") && cb.alwaysRunsIn(cb.body, call)
}

// useInstead suggests param in the place of e, if it has a name that is visible there.
func (cb callback) useInstead(param *types.Var, e ast.Expr) []analysis.SuggestedFix {
	if _, visible := param.Pkg().Scope().Innermost(e.Pos()).LookupParent(param.Name(), e.Pos()); visible != param {
		return nil
	}
	return replace("Use "+param.Name(), e, param.Name())
}
