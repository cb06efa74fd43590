package analyzer

import (
	"go/ast"
	"go/types"
	"slices"
)

// escapes reports whether other code may unlock the lease: it is used in a closure or for anything but a method call or
// a comparison, or its context may reach a call of pawl.FromContext.
func (l leaseFlow) escapes(c *checker, body *ast.BlockStmt) bool {
	return contains(body, func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		if !ok || l.info.Uses[id] != l.lease {
			return false
		}
		if _, inner := l.enclosing(id); inner != body {
			return true
		}
		switch parent := l.parents[id].(type) {
		case *ast.SelectorExpr:
			if parent.Sel.Name != "Context" {
				return false
			}
			call, ok := l.parents[parent].(*ast.CallExpr)
			return !ok || call.Fun != parent || c.unlocksFromContext() || l.leaves(call, map[ast.Expr]bool{})
		case *ast.BinaryExpr:
			return false
		case *ast.AssignStmt:
			return !slices.Contains(parent.Lhs, ast.Expr(id))
		}
		return true
	})
}

// unlocksFromContext reports whether a function of the package calls pawl.FromContext and ends a lease.
func (c *checker) unlocksFromContext() bool {
	return slices.ContainsFunc(c.functions, func(f *function) bool {
		calls := func(names ...string) bool {
			return slices.ContainsFunc(f.calls, func(e *ast.CallExpr) bool { return f.calleeIs(e, pawlPath, names...) })
		}
		return calls("FromContext") && calls("Unlock", "Detach")
	})
}

// leaves reports whether e, which may hold a context, can outlive its function: it is returned, stored, sent or given
// to a goroutine.
func (f *function) leaves(e ast.Expr, seen map[ast.Expr]bool) bool {
	if seen[e] || !mayHoldContext(f.info.TypeOf(e)) {
		return false
	}
	seen[e] = true
	switch parent := f.parents[e].(type) {
	case *ast.ExprStmt, *ast.DeferStmt, *ast.SelectorExpr, *ast.BinaryExpr:
		return false
	case *ast.CallExpr:
		if parent.Fun == e { // a cancel function
			return false
		}
		_, started := f.parents[parent].(*ast.GoStmt)
		return started || f.leaves(parent, seen)
	case *ast.AssignStmt, *ast.ValueSpec:
		targets, values := assignment(parent)
		i := slices.Index(values, e)
		if i < 0 {
			return false // e is overwritten
		}
		if len(targets) == len(values) {
			targets = targets[i : i+1]
		}
		return slices.ContainsFunc(targets, func(target ast.Expr) bool { return f.leavesThrough(target, parent, seen) })
	}
	return true
}

// leavesThrough is leaves for what statement assigns to target.
func (f *function) leavesThrough(target ast.Expr, statement ast.Node, seen map[ast.Expr]bool) bool {
	if types.ExprString(target) == "_" || !mayHoldContext(f.info.TypeOf(target)) {
		return false
	}
	v := f.variable(target)
	signature, body := f.enclosing(statement)
	isLocal := v != nil && body.Pos() < v.Pos() && v.Pos() < body.End()
	isParameter := v != nil && signature.Params.Pos() < v.Pos() && v.Pos() < signature.Params.End()
	if !isLocal && !isParameter {
		return true
	}
	return contains(body, func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		return ok && id.Pos() > statement.End() && f.info.Uses[id] == v && f.leaves(id, seen)
	})
}

// mayHoldContext is false for numbers, strings and errors, and for results that have nothing else.
func mayHoldContext(t types.Type) bool {
	if results, ok := t.(*types.Tuple); ok {
		return slices.ContainsFunc(slices.Collect(results.Variables()), func(v *types.Var) bool {
			return mayHoldContext(v.Type())
		})
	}
	return t != nil && !isError(t) && !isBasic(t, types.IsConstType)
}
