package analyzer

import (
	"go/ast"
	"go/types"
	"slices"
)

// site is a command and the function that sends it.
type site struct {
	*function
	*command
}

// lock is a SET NX with the commands that end or extend its key.
type lock struct {
	acquire  site
	releases []site
	expires  []site
}

func (c *checker) checkRedis() {
	c.findCommands()
	for _, f := range c.functions {
		for _, cmd := range slices.Concat(f.commands, f.delegated) {
			if cmd.verb != setNX {
				continue
			}
			c.checkNilReply(f, cmd)
			if l, ok := c.lockOf(site{f, cmd}); ok && !l.acquire.isLookalike() {
				c.checkAcquire(l)
				c.checkReleases(l)
			}
		}
		for _, cmd := range f.commands {
			if s := (site{f, cmd}); s.renewsAfterGet() {
				c.report(plainExpire, s.call)
			}
		}
	}
}

// findCommands fills in the commands of all functions. A call of a function of the package counts as the commands
// that this function sends itself.
func (c *checker) findCommands() {
	c.declared = map[*types.Func]*function{}
	for _, f := range c.functions {
		if f.object != nil {
			c.declared[f.object] = f
		}
	}
	for _, f := range c.functions {
		for _, call := range f.calls {
			if cmd := c.commandOf(f, call); cmd != nil {
				f.commands = append(f.commands, cmd)
			}
		}
	}
	for _, f := range c.functions {
		for _, call := range f.calls {
			helper := c.declared[f.callee(call)]
			if helper == nil || helper == f {
				continue
			}
			i := slices.IndexFunc(f.commands, func(cmd *command) bool { return cmd.call == call })
			if i >= 0 && f.commands[i].verb != safeRelease { // a wrapper that is known by its name
				f.commands[i].wrapsClient = slices.ContainsFunc(helper.commands, func(cmd *command) bool {
					return cmd.verb == f.commands[i].verb && isClient(site{helper, cmd}.clientPath())
				})
				continue
			}
			for _, cmd := range helper.commands {
				if cmd.verb == setNX && hasWord(helper.name, acquireWords) || cmd.verb == del && helper.isNamedRelease() {
					f.delegated = append(f.delegated, &command{verb: cmd.verb, key: f.substitute(cmd.key, call.Args),
						call: call, helper: helper, origin: cmd})
				}
			}
		}
	}
}

// lockOf finds what belongs to a SET NX. It returns false unless the key is known to be a lock.
func (c *checker) lockOf(acquire site) (l lock, isLock bool) {
	l.acquire = acquire
	f := acquire.function
	for _, cmd := range slices.Concat(f.commands, f.delegated) {
		sameKey := cmd.key == acquire.key || cmd.verb == del && f.collects(acquire.command, cmd.key)
		if !sameKey || !sameClient(acquire, site{f, cmd}) {
			continue
		}
		if cmd.verb == expire && cmd.call.Pos() > acquire.call.Pos() {
			l.expires = append(l.expires, site{f, cmd})
		} else if (cmd.verb == del || cmd.verb == safeRelease) && f.releasesAfterSuccess(acquire.command, cmd) {
			l.releases, isLock = append(l.releases, site{f, cmd}), true
		}
	}
	if acquire.helper != nil {
		return l, isLock // the helper's own SET NX finds its counterparts
	}
	if acquire.noExpiry && len(l.expires) > 0 && c.acquiresLock(f) {
		isLock = true
	}
	fields := f.fieldsHolding(acquire.key)
	var paired, unnamed []site
	for _, g := range c.functions {
		for _, cmd := range g.commands {
			s := site{g, cmd}
			if g == f || cmd.verb == setNX || cmd.verb == get || !sameClient(acquire, s) {
				continue
			}
			sameKey := slices.Contains(fields, cmd.key) || counterpart(f, acquire.command, g, cmd)
			if !sameKey || !isNamedLock(f, acquire.command, g) {
				continue
			}
			if cmd.verb == expire && hasWord(g.name, renewWords) {
				l.expires, isLock = append(l.expires, s), true
			} else if cmd.verb != expire && g.isNamedRelease() {
				paired, isLock = append(paired, s), true
			} else if s.mayRenew(acquire) {
				unnamed = append(unnamed, s)
			}
		}
	}
	l.expires = append(l.expires, unnamed...) // they do not show that the key is a lock
	// Beside a function that compares the value, another one that does not is a deliberate force-release.
	safe := slices.IndexFunc(paired, func(s site) bool { return s.verb == safeRelease && s.script })
	for _, s := range paired {
		if safe < 0 || paired[safe].function == s.function {
			l.releases = append(l.releases, s)
		}
	}
	return l, isLock
}

// mayRenew reports whether the command, in a function that is not named as a renewal, extends the key that acquire
// sets. That excludes a helper for any key, one that sets the first expiry, and a release by EXPIRE.
func (s site) mayRenew(acquire site) bool {
	return s.verb == expire && !s.key.generic() && !acquire.noExpiry && !s.isNamedRelease() &&
		!hasWord(s.name, forceWords) &&
		!slices.ContainsFunc(s.commands, func(cmd *command) bool { return cmd.verb == setNX })
}

// renewsAfterGet reports whether the command is the EXPIRE of a lock or a leader's key, after a GET whose reply is
// compared with a variable: the holder's ID. Such a key need not have been set with NX.
func (s site) renewsAfterGet() bool {
	if s.verb != expire || !isClient(s.clientPath()) || !s.isNamedAsLock() || s.isTransactional() {
		return false
	}
	return slices.ContainsFunc(s.commands, func(read *command) bool {
		if read.verb != get || read.key != s.key {
			return false
		}
		isReply := func(e ast.Expr) bool { return encloses(e, read.call) || s.uses(e, s.replyOf(read).value) }
		isID := func(e ast.Expr) bool {
			return s.info.Types[e].Value == nil && isBasic(s.info.TypeOf(e), types.IsString)
		}
		return contains(s.node, func(n ast.Node) bool {
			e, ok := n.(*ast.BinaryExpr)
			if !ok || e.End() < read.call.End() || e.End() > s.call.Pos() {
				return false
			}
			x, y, ifEqual := comparison(e)
			return ifEqual != unknown && (isReply(x) && isID(y) || isReply(y) && isID(x))
		})
	})
}

// acquiresLock reports whether f, or a function that calls it, is named as one that acquires a lock.
func (c *checker) acquiresLock(f *function) bool {
	return slices.ContainsFunc(c.withCallers(f), func(g *function) bool {
		return hasWord(g.name, lockWords) && hasWord(g.name, acquireWords)
	})
}

// withCallers returns f and the functions of the package that call it.
func (c *checker) withCallers(f *function) []*function {
	found := []*function{f}
	for _, g := range c.functions {
		if f.object != nil && slices.ContainsFunc(g.calls, func(e *ast.CallExpr) bool { return g.callee(e) == f.object }) {
			found = append(found, g)
		}
	}
	return found
}

// sameClient reports whether two commands can go to the same Redis. A function that is merely called Delete counts
// only beside a SetNX of the same package.
func sameClient(a, b site) bool {
	if b.verb == safeRelease || b.wrapsClient {
		return true
	}
	pa, pb := a.clientPath(), b.clientPath()
	return pa == pb || isClient(pb)
}

// clientPath returns the package of the function that sends the command.
func (s site) clientPath() string {
	s = s.source()
	return pathOf(s.callee(s.call))
}

// source returns where the command is really sent.
func (s site) source() site {
	if s.helper != nil {
		return site{s.helper, s.origin}
	}
	return s
}

func (c *checker) checkAcquire(l lock) {
	acquire := l.acquire
	readsBack := acquire.reads(acquire.key, func(read *ast.CallExpr) bool { return read.Pos() > acquire.call.Pos() })
	if acquire.helper == nil && acquire.replyOf(acquire.command).ignored && !readsBack && !acquire.isPipelined() {
		c.report(ignoredResult, acquire.call)
	}
	expires := l.expires
	if len(expires) > 0 && expires[0].isQueuedAfter(acquire) && !expires[0].onlyFirst {
		c.report(pipelinedExpire, expires[0].call)
	}
	if acquire.noExpiry {
		if len(expires) == 0 {
			if !setNXName.MatchString(acquire.name) { // a wrapper of SETNX serves other keys too
				c.report(noExpiry, acquire.call)
			}
		} else if first := expires[0]; first.function == acquire.function {
			if !acquire.isPipelined() {
				c.report(setnxExpire, acquire.call, moveTTL(acquire, first)...)
			}
			expires = expires[1:]
		}
	}
	for _, s := range expires {
		if s.isRenewal(acquire) && !s.isTransactional() {
			c.report(plainExpire, s.call)
		}
	}
}

func (c *checker) checkReleases(l lock) {
	if l.acquire.source().noExpiry && len(l.expires) == 0 {
		return // a lock that never expires has no next holder before its release
	}
	for _, s := range l.releases {
		if s = s.source(); s.verb != del || s.isTransactional() {
			continue
		}
		if s.reads(s.key, func(read *ast.CallExpr) bool { return s.isCheckedBy(read, l.acquire) }) {
			c.report(getDel, s.call)
		} else {
			c.report(plainDel, s.call)
		}
	}
}

// reads reports whether f has a GET of k that matches.
func (f *function) reads(k key, match func(*ast.CallExpr) bool) bool {
	return slices.ContainsFunc(f.commands, func(cmd *command) bool {
		return cmd.verb == get && cmd.key == k && match(cmd.call)
	})
}

// isCheckedBy reports whether read comes between acquire and the command.
func (s site) isCheckedBy(read *ast.CallExpr, acquire site) bool {
	return read.Pos() < s.call.Pos() && (s.function != acquire.function || read.Pos() > acquire.call.Pos())
}

// isRenewal reports whether an EXPIRE can run long after acquire: in another function, a closure or a loop, or after a
// GET that found the caller's own value.
func (s site) isRenewal(acquire site) bool {
	if s.function != acquire.function {
		return true
	}
	for parent := range s.ancestors(s.call) {
		if encloses(parent, acquire.call) {
			break
		}
		switch parent.(type) {
		case *ast.FuncLit, *ast.ForStmt, *ast.RangeStmt:
			return true
		}
	}
	return s.reads(s.key, func(read *ast.CallExpr) bool { return s.isCheckedBy(read, acquire) })
}

// isPipelined reports whether the command is only queued, so that its reply is read elsewhere.
func (s site) isPipelined() bool {
	method, ok := s.call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	t := typeName(s.info.TypeOf(method.X))
	return method.Sel.Name == "Send" || method.Sel.Name == "Build" ||
		t != nil && hasWord(t.Name(), []string{"pipeliner", "pipeline"})
}

// isQueuedAfter reports whether the command directly follows acquire in a pipeline, so that it runs whatever the reply.
func (s site) isQueuedAfter(acquire site) bool {
	if s.function != acquire.function || !s.isPipelined() || !acquire.isPipelined() {
		return false
	}
	next := s.nextStatement(acquire.call)
	_, isBranch := next.(*ast.IfStmt)
	return next != nil && !isBranch && s.alwaysRunsIn(next, s.call)
}
