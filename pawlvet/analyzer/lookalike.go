package analyzer

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

var (
	lockoutWords = strings.Fields("account user login lockout ban banned barred blocked")
	scratchWords = strings.Fields("scratch temp tmp temporary")
)

// isLookalike reports whether a SET NX is no lock, however its key is released.
func (s site) isLookalike() bool {
	return s.source().isLockout() || s.isScratch() || s.hasRandomKey()
}

// isLockout reports whether the key bars a user, as in LockAccount. Nobody holds such a key, so nobody checks whether
// it was set.
func (s site) isLockout() bool {
	return s.replyOf(s.command).ignored && hasWord(s.name, lockWords) && hasWord(s.name, lockoutWords)
}

// isScratch reports whether the key is named as a temporary value.
func (s site) isScratch() bool {
	return s.replyOf(s.command).ignored && hasWord(string(s.key), scratchWords) && !s.isNamedAsLock()
}

// isNamedAsLock reports whether the key, the function or its receiver has a word such as "lock" in its name.
func (s site) isNamedAsLock() bool {
	names := s.name + " " + string(s.key)
	if r := s.receiver(); r != nil {
		names += " " + r.Name()
	}
	return hasWord(names, lockWords)
}

// hasRandomKey reports whether the function makes the key from a new random ID, so that nobody else can want it.
func (s site) hasRandomKey() bool {
	return slices.ContainsFunc(s.call.Args, func(arg ast.Expr) bool {
		return s.keyOf(arg) == s.key && s.isRandom(arg, 4)
	})
}

func (f *function) isRandom(e ast.Expr, depth int) bool {
	return contains(e, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			values := f.values[f.variable(n)]
			if _, isField := f.parents[n].(*ast.SelectorExpr); isField && !isUUID(f.info.TypeOf(n)) {
				return false // another field of the value may have the ID, as a lock's token does
			}
			return depth > 0 && len(values) == 1 && f.isRandom(values[0], depth-1)
		case *ast.CallExpr:
			callee := f.callee(n)
			return f.calleeIs(n, "crypto/rand", "Text") || callee != nil && strings.Contains(pathOf(callee), "uuid") &&
				slices.Contains([]string{"New", "NewString", "NewRandom", "NewV4", "NewV7"}, callee.Name())
		}
		return false
	})
}

func isUUID(t types.Type) bool {
	name := typeName(t)
	return name != nil && name.Name() == "UUID"
}

// isInMemory reports whether callee, which is named like a SET NX, is known not to send it to a server.
func (c *checker) isInMemory(callee *types.Func) bool {
	if g := c.declared[callee]; g != nil {
		return !c.mayDoIO(g, 3)
	}
	if strings.Contains(strings.ToLower(callee.Name()), "nx") {
		return false
	}
	// SetIfAbsent of a map has no context, no TTL and no error.
	signature := callee.Signature()
	for _, v := range slices.Concat(slices.Collect(signature.Params().Variables()),
		slices.Collect(signature.Results().Variables())) {
		if isContext(v.Type()) || isError(v.Type()) || isType(v.Type(), "time", "Duration") {
			return false
		}
	}
	return true
}

// mayDoIO reports whether f calls anything but built-in functions and a few standard packages, itself or through
// functions of its package.
func (c *checker) mayDoIO(f *function, depth int) bool {
	return slices.ContainsFunc(f.calls, func(call *ast.CallExpr) bool {
		if tv := f.info.Types[call.Fun]; tv.IsBuiltin() || tv.IsType() {
			return false
		}
		callee := f.callee(call)
		if callee == nil {
			return true
		}
		if g := c.declared[callee]; g != nil {
			return depth == 0 || c.mayDoIO(g, depth-1)
		}
		return !inModule(pathOf(callee), "sync", "time", "errors", "maps", "slices", "strings", "strconv")
	})
}
