package analyzer

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
)

// directive matches //pawlvet:ignore, also after another directive such as //nolint, and captures what follows it.
var directive = regexp.MustCompile(`//\s*pawlvet:ignore(.*)`)

// silenced reports whether a directive for r ends the line of pos, or stands alone on the line before it.
func (c *checker) silenced(r *rule, pos token.Pos) bool {
	tf := c.Fset.File(pos)
	for _, file := range c.files {
		if c.Fset.File(file.Pos()) != tf {
			continue
		}
		for _, group := range file.Comments {
			for _, comment := range group.List {
				line := tf.Line(comment.Pos())
				if line != tf.Line(pos) && line+1 != tf.Line(pos) || !ignores(comment.Text, r) {
					continue
				}
				if line == tf.Line(pos) || !hasCode(file, tf, line) {
					return true
				}
			}
		}
	}
	return false
}

// ignores reports whether comment is a directive that applies to r. The names of rules come first, and the rest is a
// reason. A directive that names no rule applies to all.
func ignores(comment string, r *rule) bool {
	match := directive.FindStringSubmatch(comment)
	if match == nil {
		return false
	}
	var named []string
	isSeparator := func(c rune) bool { return strings.ContainsRune(" \t,:=;.", c) }
	for _, word := range strings.FieldsFunc(match[1], isSeparator) {
		if !slices.Contains(Rules(), word) {
			break
		}
		named = append(named, word)
	}
	return len(named) == 0 || slices.Contains(named, r.name)
}

func hasCode(file *ast.File, tf *token.File, line int) bool {
	return contains(file, func(n ast.Node) bool {
		switch n.(type) {
		case *ast.Comment, *ast.CommentGroup:
			return false
		}
		return tf.Line(n.Pos()) == line
	})
}
