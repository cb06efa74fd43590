package analyzer

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// arguments returns the arguments of call, with the elements of a slice in place of "slice...". An element is nil where
// the slice may have any number of others.
func (f *function) arguments(call *ast.CallExpr) []ast.Expr {
	if !call.Ellipsis.IsValid() {
		return call.Args
	}
	last := len(call.Args) - 1
	v := f.variable(call.Args[last])
	if v == nil {
		return slices.Concat(call.Args[:last], f.elements(call.Args[last], nil, nil))
	}
	known := []ast.Expr{nil}
	for _, value := range f.values[v] {
		if value.Pos() > call.Pos() {
			break
		}
		next := f.elements(value, v, known)
		switch {
		case encloses(f.blockOf(value), call):
			known = next
		case len(next) >= len(known) && slices.Equal(next[:len(known)], known): // an append in a branch
			known = append(slices.Clone(known), nil)
		default:
			known = []ast.Expr{nil}
		}
	}
	return slices.Concat(call.Args[:last], known)
}

// elements returns those of a slice literal, of an append or of redigo's Args.Add. known are those of v.
func (f *function) elements(e ast.Expr, v types.Object, known []ast.Expr) []ast.Expr {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		if v != nil && f.variable(e) == v {
			return known
		}
	case *ast.CompositeLit:
		return e.Elts
	case *ast.CallExpr:
		var base ast.Expr
		added := e.Args
		method, isMethod := e.Fun.(*ast.SelectorExpr)
		switch callee := f.callee(e); {
		case f.isBuiltin(e, "make") && len(e.Args) > 1 && types.ExprString(e.Args[1]) == "0":
			return nil
		case f.isBuiltin(e, "append"):
			base, added = e.Args[0], e.Args[1:]
		case isMethod && callee != nil && isRedigo(pathOf(callee)) && callee.Name() == "Add":
			base = method.X
		default:
			return []ast.Expr{nil}
		}
		if e.Ellipsis.IsValid() {
			added = []ast.Expr{nil}
		}
		return slices.Concat(f.elements(base, v, known), added)
	}
	return []ast.Expr{nil}
}

func (f *function) isBuiltin(call *ast.CallExpr, name string) bool {
	return f.info.Types[call.Fun].IsBuiltin() && types.ExprString(call.Fun) == name
}

// blockOf returns the innermost block or case around n.
func (f *function) blockOf(n ast.Node) ast.Node {
	for parent := range f.ancestors(n) {
		switch parent.(type) {
		case *ast.BlockStmt, *ast.CaseClause, *ast.CommClause:
			return parent
		}
	}
	return f.node
}

// collects reports whether k is the key of a local slice to which the key of acquire is appended as soon as it is set.
func (f *function) collects(acquire *command, k key) bool {
	return slices.ContainsFunc(f.calls, func(call *ast.CallExpr) bool {
		return f.isBuiltin(call, "append") && len(call.Args) == 2 && call.Pos() > acquire.call.End() &&
			f.keyOf(call.Args[1]) == acquire.key && f.keyOf(call.Args[0]) == k && f.followsAtOnce(acquire, call)
	})
}

// isNonEmptyTest reports whether e is len(keys) > 0 or len(keys) != 0 for a slice that collects the key of acquire.
func (f *function) isNonEmptyTest(acquire *command, e ast.Expr) bool {
	test, ok := e.(*ast.BinaryExpr)
	if !ok || types.ExprString(test.Y) != "0" || test.Op != token.GTR && test.Op != token.NEQ {
		return false
	}
	length, ok := test.X.(*ast.CallExpr)
	return ok && f.isBuiltin(length, "len") && f.collects(acquire, f.keyOf(length.Args[0]))
}
