package analyzer

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"iter"
	"slices"
	"strings"

	"golang.org/x/tools/go/types/typeutil"
)

// function is a top-level function with the function literals inside it.
type function struct {
	info      *types.Info
	node      ast.Node // *ast.FuncDecl or *ast.FuncLit
	name      string
	object    *types.Func // nil for a literal
	parents   map[ast.Node]ast.Node
	values    map[types.Object][]ast.Expr // what is assigned to each local variable
	ranges    map[types.Object]ast.Expr   // the slice whose elements a loop variable has
	calls     []*ast.CallExpr             // in source order
	commands  []*command                  // the Redis commands that it sends itself
	delegated []*command                  // those that it sends through another function of the package
}

func newFunction(info *types.Info, node ast.Node, name *ast.Ident) *function {
	f := &function{info: info, node: node, name: name.Name, parents: map[ast.Node]ast.Node{},
		values: map[types.Object][]ast.Expr{}, ranges: map[types.Object]ast.Expr{}}
	f.object, _ = info.Defs[name].(*types.Func)
	ast.PreorderStack(node, nil, func(n ast.Node, stack []ast.Node) bool {
		if len(stack) > 0 {
			f.parents[n] = stack[len(stack)-1]
		}
		if call, ok := n.(*ast.CallExpr); ok {
			f.calls = append(f.calls, call)
		}
		if loop, ok := n.(*ast.RangeStmt); ok && loop.Value != nil && f.variable(loop.Value) != nil {
			if _, isSlice := info.TypeOf(loop.X).Underlying().(*types.Slice); isSlice {
				f.ranges[f.variable(loop.Value)] = loop.X
			}
		}
		targets, values := assignment(n)
		for i, target := range targets {
			if v := f.variable(target); v != nil && len(values) > 0 {
				f.values[v] = append(f.values[v], values[min(i, len(values)-1)])
			}
		}
		return true
	})
	return f
}

// assignment returns both sides of an assignment or a declaration of variables.
func assignment(n ast.Node) (targets, values []ast.Expr) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		return n.Lhs, n.Rhs
	case *ast.ValueSpec:
		for _, name := range n.Names {
			targets = append(targets, name)
		}
		return targets, n.Values
	}
	return nil, nil
}

// variable returns the variable that e names, or nil.
func (f *function) variable(e ast.Expr) types.Object {
	if id, ok := ast.Unparen(e).(*ast.Ident); ok && id.Name != "_" {
		if v, ok := f.info.ObjectOf(id).(*types.Var); ok {
			return v
		}
	}
	return nil
}

// resolve replaces a local variable that is assigned once by its value.
func (f *function) resolve(e ast.Expr) ast.Expr {
	if values := f.values[f.variable(e)]; len(values) == 1 {
		return ast.Unparen(values[0])
	}
	return ast.Unparen(e)
}

// ancestors yields the nodes around n, innermost first, each with its child that leads to n.
func (f *function) ancestors(n ast.Node) iter.Seq2[ast.Node, ast.Node] {
	return func(yield func(parent, child ast.Node) bool) {
		for child := n; f.parents[child] != nil && yield(f.parents[child], child); child = f.parents[child] {
		}
	}
}

// enclosing returns the innermost function around n.
func (f *function) enclosing(n ast.Node) (*ast.FuncType, *ast.BlockStmt) {
	for parent := range f.ancestors(n) {
		switch parent := parent.(type) {
		case *ast.FuncLit:
			return parent.Type, parent.Body
		case *ast.FuncDecl:
			return parent.Type, parent.Body
		}
	}
	return nil, nil
}

// nextStatement returns the statement after the one that contains n, or nil.
func (f *function) nextStatement(n ast.Node) ast.Stmt {
	for parent, child := range f.ancestors(n) {
		var list []ast.Stmt
		switch parent := parent.(type) {
		case *ast.BlockStmt:
			list = parent.List
		case *ast.CaseClause:
			list = parent.Body
		case *ast.CommClause:
			list = parent.Body
		default:
			continue
		}
		if i := slices.IndexFunc(list, func(s ast.Stmt) bool { return s == child }); i >= 0 && i+1 < len(list) {
			return list[i+1]
		}
		break
	}
	return nil
}

func endsInReturn(block *ast.BlockStmt) bool {
	if len(block.List) == 0 {
		return false
	}
	_, returns := block.List[len(block.List)-1].(*ast.ReturnStmt)
	return returns
}

// receiver returns the type whose method f is, or nil.
func (f *function) receiver() *types.TypeName {
	if f.object == nil || f.object.Signature().Recv() == nil {
		return nil
	}
	return typeName(f.object.Signature().Recv().Type())
}

func (f *function) callee(call *ast.CallExpr) *types.Func {
	callee, _ := typeutil.Callee(f.info, call).(*types.Func)
	return callee
}

// calleeIs reports whether call is of one of the named functions of a package.
func (f *function) calleeIs(call *ast.CallExpr, path string, names ...string) bool {
	callee := f.callee(call)
	return callee != nil && pathOf(callee) == path && slices.Contains(names, callee.Name())
}

// text returns the value of a string constant, or "".
func (f *function) text(e ast.Expr) string {
	if v := f.info.Types[f.resolve(e)].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}

// uses reports whether n mentions v.
func (f *function) uses(n ast.Node, v types.Object) bool {
	return v != nil && contains(n, func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		return ok && f.info.Uses[id] == v
	})
}

func (f *function) isNil(e ast.Expr) bool { return f.info.Types[e].IsNil() }

func contains(root ast.Node, match func(ast.Node) bool) bool {
	for n := range ast.Preorder(root) {
		if match(n) {
			return true
		}
	}
	return false
}

func encloses(outer, inner ast.Node) bool {
	return outer.Pos() <= inner.Pos() && inner.End() <= outer.End()
}

// typeName returns the name of a named type or of a pointer to one, or nil.
func typeName(t types.Type) *types.TypeName {
	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		t = p.Elem()
	}
	if named, ok := types.Unalias(t).(*types.Named); ok {
		return named.Obj()
	}
	return nil
}

func isType(t types.Type, path, name string) bool {
	n := typeName(t)
	return n != nil && pathOf(n) == path && n.Name() == name
}

func isError(t types.Type) bool { return isType(t, "", "error") }

func isBasic(t types.Type, kind types.BasicInfo) bool {
	if t == nil {
		return false
	}
	b, ok := t.Underlying().(*types.Basic)
	return ok && b.Info()&kind != 0
}

func pathOf(o types.Object) string {
	if o.Pkg() == nil {
		return ""
	}
	return o.Pkg().Path()
}

func inModule(path string, modules ...string) bool {
	return slices.ContainsFunc(modules, func(m string) bool { return path == m || strings.HasPrefix(path, m+"/") })
}

// truth is the value of a condition under some assumption.
type truth int

const (
	isFalse truth = iota - 1
	unknown
	isTrue
)

// evaluate computes a condition of !, && and || from the values of its operands.
func evaluate(cond ast.Expr, operand func(ast.Expr) truth) truth {
	switch e := ast.Unparen(cond).(type) {
	case *ast.UnaryExpr:
		if e.Op == token.NOT {
			return -evaluate(e.X, operand)
		}
	case *ast.BinaryExpr:
		switch e.Op {
		case token.LAND:
			return min(evaluate(e.X, operand), evaluate(e.Y, operand))
		case token.LOR:
			return max(evaluate(e.X, operand), evaluate(e.Y, operand))
		}
	}
	return operand(ast.Unparen(cond))
}

// comparison splits x == y or x != y. ifEqual is its value if the operands are equal; unknown for other expressions.
func comparison(e ast.Expr) (x, y ast.Expr, ifEqual truth) {
	if b, ok := e.(*ast.BinaryExpr); ok {
		switch b.Op {
		case token.EQL:
			return b.X, b.Y, isTrue
		case token.NEQ:
			return b.X, b.Y, isFalse
		}
	}
	return nil, nil, unknown
}
