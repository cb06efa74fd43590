package analyzer

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"

	"golang.org/x/tools/go/cfg"
)

const pawlPath = "github.com/pawl-lock/pawl"

func (c *checker) checkPawl() {
	for _, f := range c.functions {
		for _, call := range f.calls {
			if callee := f.callee(call); callee != nil && inModule(pathOf(callee), pawlPath) && callee.Exported() {
				c.checkLease(f, call)
				c.checkCallback(f, call)
			}
		}
	}
}

// returnsLease reports whether t is (*pawl.Lease, error) or the like.
func returnsLease(t types.Type) bool {
	results, ok := t.(*types.Tuple)
	if !ok || results.Len() != 2 || !isError(results.At(1).Type()) {
		return false
	}
	name := typeName(results.At(0).Type())
	if name == nil || pathOf(name) != pawlPath {
		return false
	}
	unlock, _, _ := types.LookupFieldOrMethod(results.At(0).Type(), true, nil, "Unlock")
	return unlock != nil
}

// checkLease reports a lease that is dropped, or that stays in its function and is not unlocked on some path.
func (c *checker) checkLease(f *function, call *ast.CallExpr) {
	if !returnsLease(f.info.TypeOf(call)) {
		return
	}
	statement := f.parents[call]
	targets, _ := assignment(statement)
	if _, ok := statement.(*ast.ExprStmt); ok || len(targets) == 2 && types.ExprString(targets[0]) == "_" {
		c.report(leakedLease, call)
		return
	}
	if len(targets) != 2 {
		return
	}
	if _, ok := targets[1].(*ast.Ident); !ok {
		return // tests of an error in a field are not followed
	}
	_, body := f.enclosing(call)
	l := leaseFlow{function: f, lease: f.variable(targets[0]), err: f.variable(targets[1]), start: statement}
	if l.lease == nil || l.lease.Pos() < body.Pos() || l.escapes(c, body) || l.switchesOnError(body) {
		return
	}
	if l.leaks(cfg.New(body, f.mayReturn)) {
		c.report(leakedLease, call, l.deferUnlock(c, body)...)
	}
}

// leaseFlow follows a lease through the function that acquired it.
type leaseFlow struct {
	*function
	lease, err types.Object
	start      ast.Node // the assignment
}

// switchesOnError reports whether body has a switch on the error or its type. The control-flow graph does not record
// which case that selects.
func (l leaseFlow) switchesOnError(body *ast.BlockStmt) bool {
	return contains(body, func(n ast.Node) bool {
		switch s := n.(type) {
		case *ast.SwitchStmt:
			return s.Tag != nil && l.uses(s.Tag, l.err)
		case *ast.TypeSwitchStmt:
			return l.uses(s.Assign, l.err)
		}
		return false
	})
}

func (l leaseFlow) unlocks(n ast.Node) bool {
	return contains(n, func(n ast.Node) bool {
		s, ok := n.(*ast.SelectorExpr)
		return ok && l.variable(s.X) == l.lease && (s.Sel.Name == "Unlock" || s.Sel.Name == "Detach")
	})
}

// leaks reports whether a path leads from a successful acquisition to a return, or to the next acquisition, without
// an Unlock.
func (l leaseFlow) leaks(graph *cfg.CFG) bool {
	type state struct {
		block    *cfg.Block
		errIsNil bool // the error variable still has the result of the acquisition
	}
	seen := map[state]bool{}
	var walk func(s state, nodes []ast.Node) bool
	walk = func(s state, nodes []ast.Node) bool {
		for _, n := range nodes {
			if l.unlocks(n) {
				return false
			}
			if _, ok := n.(*ast.ReturnStmt); ok || n == l.start {
				return true
			}
			targets, values := assignment(n)
			if s.errIsNil && slices.ContainsFunc(values, l.derivesFromError) {
				return false // later tests of the result are not understood
			}
			if l.err != nil && slices.ContainsFunc(targets, func(e ast.Expr) bool { return l.variable(e) == l.err }) {
				s.errIsNil = false
			}
		}
		leaksFrom := func(block *cfg.Block) bool {
			next := state{block, s.errIsNil}
			if seen[next] {
				return false
			}
			seen[next] = true
			return walk(next, block.Nodes)
		}
		blocks, oneIsImpossible := l.successors(s.block, s.errIsNil)
		if oneIsImpossible {
			return leaksFrom(blocks[0]) && leaksFrom(blocks[1])
		}
		return slices.ContainsFunc(blocks, leaksFrom)
	}
	for _, block := range graph.Blocks {
		if i := slices.Index(block.Nodes, l.start); i >= 0 {
			return walk(state{block, true}, block.Nodes[i+1:])
		}
	}
	return false
}

// derivesFromError reports whether e is computed from the error in a way that resolveArgument does not follow.
func (l leaseFlow) derivesFromError(e ast.Expr) bool {
	return l.uses(e, l.err) && l.resolveArgument(e) == e
}

// successors returns the blocks that can follow block while the lease is held. oneIsImpossible means that there are
// two, of which an unknown one is only for a failed acquisition, as after "if isBusy(err)".
func (l leaseFlow) successors(block *cfg.Block, errIsNil bool) (blocks []*cfg.Block, oneIsImpossible bool) {
	if len(block.Succs) != 2 || len(block.Nodes) == 0 {
		return block.Succs, false
	}
	cond, ok := block.Nodes[len(block.Nodes)-1].(ast.Expr)
	if !ok {
		return block.Succs, false
	}
	isNilError := func(e ast.Expr) bool { return errIsNil && l.err != nil && l.variable(l.resolveArgument(e)) == l.err }
	switch evaluate(cond, func(e ast.Expr) truth {
		x, y, ifEqual := comparison(e)
		switch {
		case ifEqual == unknown && isNilError(e): // errors.Is(err, …) and the like
			return isFalse
		case ifEqual != unknown && isNilError(x) && l.isNil(y):
			return ifEqual
		case ifEqual != unknown && (isNilError(x) || l.variable(x) == l.lease && l.isNil(y)):
			return -ifEqual
		}
		oneIsImpossible = oneIsImpossible || errIsNil && l.uses(e, l.err)
		return unknown
	}) {
	case isTrue:
		return block.Succs[:1], false
	case isFalse:
		return block.Succs[1:], false
	}
	return block.Succs, oneIsImpossible
}

// resolveArgument returns err for errors.Is(err, …), for the ok of errors.AsType(err), and for err itself.
func (l leaseFlow) resolveArgument(e ast.Expr) ast.Expr {
	if call, ok := l.resolve(e).(*ast.CallExpr); ok && l.calleeIs(call, "errors", "Is", "As", "AsType") {
		return call.Args[0]
	}
	return e
}

// mayReturn is false for calls that end the goroutine or the process.
func (f *function) mayReturn(call *ast.CallExpr) bool {
	callee := f.callee(call)
	if callee == nil {
		return types.ExprString(call.Fun) != "panic"
	}
	name := callee.Name()
	return !strings.HasPrefix(name, "Fatal") && !strings.HasPrefix(name, "Panic") && name != "Exit" && name != "Goexit"
}
