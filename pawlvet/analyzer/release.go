package analyzer

import (
	"cmp"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// releasesAfterSuccess reports whether release, in the function that sends acquire, runs when the key was set and the
// work succeeded. That is what tells a lock from a de-duplication key, which is deleted only after a failure.
func (f *function) releasesAfterSuccess(acquire, release *command) bool {
	if release.call.Pos() < acquire.call.Pos() && !f.isDeferred(release.call) {
		return false
	}
	if next := f.nextStatement(acquire.call); next != nil && f.replyOf(acquire).ignored &&
		encloses(next, release.call) && !f.isDeferred(release.call) {
		return false // no work in between: a test of the connection
	}
	if ret, ok := f.nextStatement(release.call).(*ast.ReturnStmt); ok && f.createsError(ret) {
		return false
	}
	if f.isSkippedAfterSuccess(acquire, release) {
		return false
	}
	operand := func(e ast.Expr) truth {
		if f.isNonEmptyTest(acquire, e) {
			return isTrue
		}
		return f.whileHolding(acquire, e)
	}
	for parent, child := range f.ancestors(release.call) {
		if branch, ok := parent.(*ast.IfStmt); ok && (child == branch.Body || child == branch.Else) &&
			!encloses(child, acquire.call) {
			taken := evaluate(afterShortCircuit(branch.Cond, acquire.call), operand)
			if child == branch.Body && taken != isTrue || child == branch.Else && taken != isFalse {
				return false
			}
		}
		if encloses(parent, acquire.call) {
			return !f.isSkippedWhileHolding(acquire, parent, child)
		}
		switch parent := parent.(type) {
		case *ast.CaseClause, *ast.CommClause:
			return false
		case *ast.FuncLit:
			if !f.alwaysRuns(parent) || f.returnsEarly(acquire, parent.Body, release) {
				return false
			}
		}
	}
	return false
}

// afterShortCircuit returns the part of cond that decides it once call has run: for "enabled && call()", call().
func afterShortCircuit(cond ast.Expr, call *ast.CallExpr) ast.Expr {
	for {
		e, ok := ast.Unparen(cond).(*ast.BinaryExpr)
		if !ok || e.Op != token.LAND && e.Op != token.LOR || !encloses(e.Y, call) {
			return cond
		}
		cond = e.Y
	}
}

// reaches returns whether control enters the branches around n, after acquire and with the given values of the operands
// of conditions. It does not consider earlier returns.
func (f *function) reaches(acquire *command, n ast.Node, operand func(ast.Expr) truth) truth {
	result := isTrue
	for parent, child := range f.ancestors(n) {
		if encloses(child, acquire.call) {
			break
		}
		switch parent := parent.(type) {
		case *ast.IfStmt:
			taken := evaluate(afterShortCircuit(parent.Cond, acquire.call), operand)
			switch child {
			case parent.Body:
				result = min(result, taken)
			case parent.Else:
				result = min(result, -taken)
			}
		case *ast.CaseClause, *ast.CommClause, *ast.FuncLit, *ast.ForStmt, *ast.RangeStmt, *ast.DeferStmt, *ast.GoStmt:
			if !encloses(parent, acquire.call) {
				result = min(result, unknown)
			}
		}
	}
	return result
}

// isSkippedAfterSuccess reports whether work that succeeds returns, or continues with the next item, before release, as
// in "if err == nil { return nil }; del()".
func (f *function) isSkippedAfterSuccess(acquire, release *command) bool {
	_, body := f.enclosing(release.call)
	if f.isDeferred(release.call) || !encloses(body, acquire.call) {
		return false
	}
	holding := func(e ast.Expr) truth { return f.whileHolding(acquire, e) }
	succeeded := func(e ast.Expr) truth { return cmp.Or(holding(e), f.withoutErrors(e)) }
	return contains(body, func(exit ast.Node) bool {
		if exit.Pos() < acquire.call.End() || exit.End() > release.call.Pos() || !f.skips(exit, acquire, release) {
			return false
		}
		switch f.reaches(acquire, exit, succeeded) {
		case isFalse:
			return false
		case isTrue:
			return true
		}
		branch, ok := f.parents[f.blockOf(exit)].(*ast.IfStmt)
		if ok && f.blockOf(exit) == branch.Body && evaluate(branch.Cond, f.withoutErrors) == isTrue {
			return true // in a loop of retries
		}
		// This is the end of the work, or a path on which a lock is left to expire. Only a name tells them apart.
		return !f.returnsFailure(exit) && !site{f, acquire}.isNamedAsLock()
	})
}

// skips reports whether n is a return or a continue that passes over release and leaves the key set.
func (f *function) skips(n ast.Node, acquire, release *command) bool {
	branch, isBranch := n.(*ast.BranchStmt)
	isContinue := isBranch && branch.Tok == token.CONTINUE
	if _, isReturn := n.(*ast.ReturnStmt); !isReturn && !isContinue {
		return false
	}
	for parent := range f.ancestors(n) {
		if encloses(parent, release.call) {
			break
		}
		switch parent.(type) {
		case *ast.FuncLit:
			return false
		case *ast.ForStmt, *ast.RangeStmt:
			if isContinue && branch.Label == nil || encloses(parent, acquire.call) { // the latter retries acquire
				return false
			}
		}
	}
	return !slices.ContainsFunc(slices.Concat(f.commands, f.delegated), func(cmd *command) bool {
		return cmd.verb == release.verb && cmd.key == release.key && f.blockOf(cmd.call) == f.blockOf(n)
	})
}

// withoutErrors evaluates an operand of a condition, assuming that every error is nil.
func (f *function) withoutErrors(e ast.Expr) truth {
	if x, y, ifEqual := comparison(e); ifEqual != unknown && isError(f.info.TypeOf(x)) {
		if f.isNil(y) {
			return ifEqual
		}
		return -ifEqual
	}
	if call, ok := e.(*ast.CallExpr); ok && f.calleeIs(call, "errors", "Is", "As") {
		return isFalse
	}
	return unknown
}

// returnsFailure reports whether n returns false, a new error or an error variable of a package as its last result.
func (f *function) returnsFailure(n ast.Node) bool {
	ret, ok := n.(*ast.ReturnStmt)
	if !ok || len(ret.Results) == 0 {
		return false
	}
	last := ret.Results[len(ret.Results)-1]
	if selector, ok := last.(*ast.SelectorExpr); ok {
		last = selector.Sel
	}
	v := f.variable(last)
	isSentinel := v != nil && isError(v.Type()) && v.Pkg() != nil && v.Parent() == v.Pkg().Scope()
	return isSentinel || f.createsError(ret) || types.ExprString(last) == "false"
}

// isSkippedWhileHolding reports whether block returns before statement if acquire has succeeded: what follows then
// deals with another holder's key.
func (f *function) isSkippedWhileHolding(acquire *command, block, statement ast.Node) bool {
	b, ok := block.(*ast.BlockStmt)
	return ok && slices.ContainsFunc(b.List, func(s ast.Stmt) bool {
		branch, ok := s.(*ast.IfStmt)
		if !ok || s.End() < acquire.call.End() || s.Pos() >= statement.Pos() {
			return false
		}
		return endsInReturn(branch.Body) && f.testsReply(acquire, branch.Cond) &&
			evaluate(branch.Cond, func(e ast.Expr) truth { return f.whileHolding(acquire, e) }) == isTrue
	})
}

func (f *function) testsReply(acquire *command, cond ast.Expr) bool {
	return encloses(cond, acquire.call) || f.uses(cond, f.replyOf(acquire).value)
}

// returnsEarly reports whether a closure may return before release for another reason than the state of the lock, as
// in defer func() { if err == nil { return }; del() }().
func (f *function) returnsEarly(acquire *command, body *ast.BlockStmt, release *command) bool {
	return slices.ContainsFunc(body.List, func(s ast.Stmt) bool {
		branch, ok := s.(*ast.IfStmt)
		return ok && s.End() < release.call.Pos() &&
			contains(branch.Body, func(n ast.Node) bool { _, ok := n.(*ast.ReturnStmt); return ok }) &&
			evaluate(branch.Cond, func(e ast.Expr) truth { return f.whileHolding(acquire, e) }) != isFalse
	})
}

// whileHolding evaluates an operand of a condition, assuming that acquire succeeded and that a GET of its key returns
// the holder's own value.
func (f *function) whileHolding(acquire *command, e ast.Expr) truth {
	for _, cmd := range slices.Concat(f.commands, f.delegated) {
		if cmd != acquire && (cmd.verb != get || cmd.key != acquire.key) {
			continue
		}
		r := f.replyOf(cmd)
		x, y, ifEqual := comparison(e)
		switch {
		case ifEqual != unknown && f.isNil(y):
			if r.err != nil && f.variable(x) == r.err && f.lastValue(r.err, e, cmd) {
				return ifEqual
			}
			if r.value != nil && f.variable(x) == r.value && cmd == acquire && cmd.nilIfHeld { // redigo's reply
				return -ifEqual
			}
		case !encloses(e, cmd.call) && !f.uses(e, r.value):
		case ifEqual == unknown && cmd == acquire:
			return isTrue
		case ifEqual != unknown && slices.Contains([]string{"0", "false", `""`}, types.ExprString(y)):
			return -ifEqual
		default:
			return ifEqual
		}
	}
	return unknown
}

// lastValue reports whether v, where e reads it, still has the value that cmd gave it.
func (f *function) lastValue(v types.Object, e ast.Expr, cmd *command) bool {
	_, reader := f.enclosing(e)
	_, writer := f.enclosing(cmd.call)
	return reader == writer && !slices.ContainsFunc(f.values[v], func(value ast.Expr) bool {
		return cmd.call.End() < value.Pos() && value.End() < e.Pos()
	})
}

// alwaysRuns reports whether a closure is deferred, started or returned, as opposed to called on some path.
func (f *function) alwaysRuns(closure *ast.FuncLit) bool {
	var variable types.Object
	switch parent := f.parents[closure].(type) {
	case *ast.ReturnStmt:
		return true
	case *ast.CallExpr:
		if parent.Fun == closure || f.isDeferred(parent) || f.calleeIs(parent, "sync", "Do", "OnceFunc", "Go") {
			return true
		}
	default:
		if targets, values := assignment(parent); len(targets) == 1 && len(values) == 1 {
			variable = f.variable(targets[0])
		}
	}
	return variable != nil && contains(f.node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.DeferStmt:
			return f.variable(n.Call.Fun) == variable
		case *ast.ReturnStmt:
			return slices.ContainsFunc(n.Results, func(e ast.Expr) bool { return f.variable(e) == variable })
		}
		return false
	})
}

func (f *function) isDeferred(n ast.Node) bool {
	for parent := range f.ancestors(n) {
		if _, ok := parent.(*ast.DeferStmt); ok {
			return true
		}
	}
	return false
}

func (f *function) createsError(ret *ast.ReturnStmt) bool {
	return contains(ret, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		return ok && (f.calleeIs(call, "errors", "New") || f.calleeIs(call, "fmt", "Errorf"))
	})
}

// isTransactional reports whether the command is queued after a WATCH, which makes it atomic with an earlier GET.
func (s site) isTransactional() bool {
	sends := func(name string) bool {
		return slices.ContainsFunc(s.calls, func(call *ast.CallExpr) bool {
			callee := s.callee(call)
			return callee != nil && isClient(pathOf(callee)) && strings.EqualFold(callee.Name(), name) ||
				slices.ContainsFunc(call.Args, func(e ast.Expr) bool { return strings.EqualFold(s.text(e), name) })
		})
	}
	return sends("WATCH") && (s.isPipelined() || sends("MULTI"))
}
