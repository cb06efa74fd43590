package console

import (
	"slices"
	"strings"
)

// IsTypo reports whether typed is name with one letter added, left out, replaced, or swapped with the next.
func IsTypo(typed, name string) bool {
	if slices.Contains(Transpositions(name), typed) {
		return true
	}
	for typed != "" && name != "" && typed[0] == name[0] {
		typed, name = typed[1:], name[1:]
	}
	rest := func(s string) string { return s[min(len(s), 1):] }
	return rest(typed) == name || typed == rest(name) || rest(typed) == rest(name)
}

// Transpositions returns the spellings of name with two adjacent letters swapped, which cobra counts as two typos.
func Transpositions(name string) (all []string) {
	for i := 1; i < len(name); i++ {
		letters := []byte(name)
		letters[i-1], letters[i] = letters[i], letters[i-1]
		all = append(all, string(letters))
	}
	return all
}

// IsNumber reports whether s consists of decimal digits, at least one.
func IsNumber(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
