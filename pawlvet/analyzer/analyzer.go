// Package analyzer is the go/analysis analyzer of pawlvet. It finds mistakes in hand-written Redis locks (go-redis,
// rueidis, redigo and wrappers of them) and in uses of pawl.
//
// It prefers silence to a false alarm. SET NX also serves de-duplication, rate limits and caches, so most rules apply
// only to a key that is known to be a lock: one that is released after work that succeeded, or by a function that is
// named as the counterpart of the acquiring one. It looks at one package at a time.
package analyzer

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"golang.org/x/tools/go/analysis"
)

const docs = "https://github.com/pawl-lock/pawl/blob/main/docs/"

// rule is one kind of finding. Two rules with one name are two wordings.
type rule struct {
	name    string // of its flag
	problem string
	remedy  string
	trap    string // anchor in pitfalls.md
}

var (
	plainDel = &rule{"plain-del",
		"if the lock has expired, this DEL deletes the next holder's lock",
		"store a unique value, and compare and delete it in one Lua script",
		"5-the-release-deletes-another-holders-lock"}
	getDel = &rule{"get-del",
		"the lock can expire between GET and this DEL, which then deletes the next holder's lock",
		"compare and delete in one Lua script",
		"5-the-release-deletes-another-holders-lock"}
	plainExpire = &rule{"plain-expire",
		"if the lock has expired, this EXPIRE extends the next holder's lock",
		"compare the value and extend it in one Lua script",
		"5-the-release-deletes-another-holders-lock"}
	setnxExpire = &rule{"setnx-expire",
		"a crash between SETNX and EXPIRE leaves a lock that never expires",
		"set the expiry in the same command (SET NX PX)",
		"7-no-timeout"}
	pipelinedExpire = &rule{"setnx-expire",
		"this EXPIRE also runs when SETNX fails, so every waiter extends the holder's lock",
		"set the expiry only in the same command (SET NX PX)",
		"7-no-timeout"}
	noExpiry = &rule{"no-expiry",
		"this lock has no expiry, so a crash of its holder blocks everybody forever",
		"give it a TTL (SET NX PX)",
		"7-no-timeout"}
	ignoredResult = &rule{"ignored-result",
		"the result of SET NX is ignored, so the work also runs when another holder has the lock",
		"check that the lock was acquired",
		"4-the-result-is-ignored"}
	unhandledNil = &rule{"unhandled-nil",
		"when the key exists, SET NX returns the client's nil error, which is returned here as a failure",
		"treat that error (redis.Nil, redis.ErrNil, rueidis.Nil) as \"already held\"",
		"4-the-result-is-ignored"}
	leakedLease = &rule{"leaked-lease",
		"this lease is not unlocked on every path, and is then renewed until the process ends",
		"defer its Unlock after the error check, or use Do",
		"3-the-lock-is-not-released-after-an-error"}
	outerContext = &rule{"outer-context",
		"this outer context is not cancelled when the lock is lost",
		"use the context that the function receives",
		"2-the-lock-expires-before-the-work-ends"}
	outerPool = &rule{"outer-pool",
		"a statement on the pool runs outside the fenced transaction",
		"use the transaction that the function receives",
		"9-the-lock-is-released-before-the-commit"}

	rules = []*rule{plainDel, getDel, plainExpire, setnxExpire, noExpiry, ignoredResult, unhandledNil, leakedLease,
		outerContext, outerPool}
)

// Rules returns the names of the rules. Each is a boolean flag of the analyzer, true by default.
func Rules() []string {
	var names []string
	for _, r := range rules {
		names = append(names, r.name)
	}
	return names
}

// New returns an analyzer with flags of its own.
func New() *analysis.Analyzer {
	a := &analysis.Analyzer{
		Name: "pawlvet",
		Doc: "find mistakes in hand-written Redis locks and in uses of pawl\n\n" +
			"The comment //pawlvet:ignore RULE silences that rule on its own line, or on the next one if it stands\n" +
			"alone. Without a rule it silences all.\n\n" +
			"-fix does not print the findings that it leaves: run again without it.",
		URL: docs + "reference/pawlvet.md",
	}
	enabled := map[string]*bool{}
	for _, r := range rules {
		enabled[r.name] = a.Flags.Bool(r.name, true, "report: "+r.problem)
	}
	includeTests := a.Flags.Bool("include-tests", false, "also check tests, which often misuse locks on purpose")
	a.Run = func(pass *analysis.Pass) (any, error) {
		c := &checker{Pass: pass, enabled: enabled, reported: map[finding]bool{}}
		for _, file := range pass.Files {
			if !ast.IsGenerated(file) && (*includeTests || !c.isTest(file)) {
				c.addFile(file)
			}
		}
		c.checkRedis()
		c.checkPawl()
		return nil, nil
	}
	return a
}

// checker checks one package.
type checker struct {
	*analysis.Pass
	enabled   map[string]*bool
	files     []*ast.File
	functions []*function
	declared  map[*types.Func]*function // those of functions that have a name
	reported  map[finding]bool
}

type finding struct {
	rule *rule
	pos  token.Pos
}

// isTest reports whether file has tests or helpers for tests.
func (c *checker) isTest(file *ast.File) bool {
	return strings.HasSuffix(c.Fset.File(file.Pos()).Name(), "_test.go") ||
		slices.ContainsFunc(file.Imports, func(s *ast.ImportSpec) bool { return s.Path.Value == `"testing"` }) ||
		strings.HasSuffix(c.Pkg.Name(), "test") &&
			slices.ContainsFunc(c.Pkg.Imports(), func(p *types.Package) bool { return p.Path() == "testing" })
}

func (c *checker) addFile(file *ast.File) {
	c.files = append(c.files, file)
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			if f.Body != nil {
				c.functions = append(c.functions, newFunction(c.TypesInfo, f, f.Name))
			}
			continue
		}
		ast.Inspect(decl, func(n ast.Node) bool { // function literals in variables, such as a command's RunE
			lit, ok := n.(*ast.FuncLit)
			if ok {
				c.functions = append(c.functions, newFunction(c.TypesInfo, lit, ast.NewIdent("")))
			}
			return !ok
		})
	}
}

func (c *checker) report(r *rule, at ast.Node, fixes ...analysis.SuggestedFix) {
	f := finding{r, at.Pos()}
	if !*c.enabled[r.name] || c.reported[f] || c.silenced(r, at.Pos()) {
		return
	}
	c.reported[f] = true
	url := docs + "pitfalls.md#" + r.trap
	c.Report(analysis.Diagnostic{Pos: at.Pos(), End: at.End(), Category: r.name, URL: url, SuggestedFixes: fixes,
		Message: fmt.Sprintf("%s: %s; %s (%s)", r.name, r.problem, r.remedy, url)})
}
