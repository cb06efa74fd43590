package analyzer

import (
	"fmt"
	"go/ast"
	"go/types"
	"regexp"
	"strconv"
	"strings"
)

// key describes how a Redis key is computed, so that two expressions for one key compare equal. Constants are folded,
// local variables replaced by their values, and a field stands for that field of any value. Parameter number n is ‹n›,
// and any other local value ‹@position›. A slice and the variable of a loop over it have the same key.
type key string

var placeholder = regexp.MustCompile(`‹[^›]*›`)

// shape is k without the identity of parameters and local values, for comparing keys of different functions.
func (k key) shape() key { return key(placeholder.ReplaceAllString(string(k), "‹›")) }

// generic reports whether k could be any key.
func (k key) generic() bool { return k.shape() == "‹›" }

func (f *function) keyOf(e ast.Expr) key { return key(f.describe(e, 8)) }

func (f *function) describe(e ast.Expr, depth int) string {
	e = ast.Unparen(e)
	if v := f.info.Types[e].Value; v != nil {
		return v.ExactString()
	}
	if depth == 0 {
		return fmt.Sprintf("‹@%d›", e.Pos())
	}
	switch e := e.(type) {
	case *ast.Ident:
		return f.describeVariable(e, depth)
	case *ast.SelectorExpr:
		if s := f.info.Selections[e]; s != nil {
			return field(s.Obj())
		}
		return e.Sel.Name
	case *ast.BinaryExpr:
		return f.describe(e.X, depth) + e.Op.String() + f.describe(e.Y, depth)
	case *ast.StarExpr:
		return f.describe(e.X, depth)
	case *ast.CompositeLit: // []string{key}
		if len(e.Elts) > 0 {
			return f.describe(e.Elts[0], depth)
		}
	case *ast.CallExpr:
		var args []string
		for _, arg := range e.Args {
			args = append(args, f.describe(arg, depth-1))
		}
		if f.info.Types[e.Fun].IsType() {
			return strings.Join(args, ",")
		}
		if callee := f.callee(e); callee != nil {
			return callee.Name() + "(" + strings.Join(args, ",") + ")"
		}
	}
	return fmt.Sprintf("‹@%d›", e.Pos())
}

func (f *function) describeVariable(id *ast.Ident, depth int) string {
	v := f.info.ObjectOf(id)
	if v == nil || v.Pkg() == nil || v.Parent() == v.Pkg().Scope() {
		return id.Name
	}
	if f.object != nil {
		for i := range f.object.Signature().Params().Len() {
			if f.object.Signature().Params().At(i) == v {
				return "‹" + strconv.Itoa(i) + "›"
			}
		}
	}
	if slice := f.ranges[v]; slice != nil && len(f.values[v]) == 0 {
		return f.describe(slice, depth-1)
	}
	if values := f.values[v]; len(values) == 1 && !f.uses(values[0], v) {
		return f.describe(values[0], depth-1)
	}
	return fmt.Sprintf("‹@%d›", v.Pos())
}

func field(v types.Object) string { return fmt.Sprintf(".%s@%d", v.Name(), v.Pos()) }

// substitute translates a key of a callee into the terms of f, which calls it with args.
func (f *function) substitute(k key, args []ast.Expr) key {
	return key(placeholder.ReplaceAllStringFunc(string(k), func(p string) string {
		if i, err := strconv.Atoi(strings.Trim(p, "‹›")); err == nil && i < len(args) {
			return string(f.keyOf(args[i]))
		}
		return p
	}))
}

// fieldsHolding returns the fields in which f stores k, as an acquiring function does in the lock that it returns.
func (f *function) fieldsHolding(k key) []key {
	var fields []key
	for n := range ast.Preorder(f.node) {
		if kv, ok := n.(*ast.KeyValueExpr); ok {
			if v, ok := f.variable(kv.Key).(*types.Var); ok && v.IsField() && f.keyOf(kv.Value) == k {
				fields = append(fields, key(field(v)))
			}
		}
		if targets, values := assignment(n); len(targets) == len(values) {
			for i, target := range targets {
				if _, ok := target.(*ast.SelectorExpr); ok && f.keyOf(values[i]) == k {
					fields = append(fields, f.keyOf(target))
				}
			}
		}
	}
	return fields
}
