// Package lazyregexp compiles a regular expression at its first use, so that a program does not pay at each start for the
// patterns of every package that it links.
package lazyregexp

import (
	"regexp"
	"sync"
)

// Regexp returns a compiled expression. It is safe for concurrent use.
type Regexp func() *regexp.Regexp

// New is [regexp.MustCompile], delayed until the first call of its result.
func New(pattern string) Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
