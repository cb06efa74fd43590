package console

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

// mask replaces a password.
const mask = "***"

// typedPasswords match a password inside one argument or variable. The groups are the text just before the password,
// the password, and the text just after it.
var typedPasswords = []lazyregexp.Regexp{
	// A URL, whose password may be unescaped. It must be first.
	lazyregexp.New(`(?s)://[^:/]*(:)(.+)(@)`),
	// A Go MySQL DSN.
	lazyregexp.New(`(?s)^[^:]*(:)(.+)(@)(?:\w*\(.*\))?/[^@]*$`),
	// A URL without its scheme.
	lazyregexp.New(`(?s)^[^:]*(:)(.+)(@)[^@]*:(?:6379|26379|5432|3306|2379|2181)\b`),
	// A parameter or a variable.
	lazyregexp.New(`(?i)(?:^|[\s?&;"'=_-]|pg|ssl)((?:password|passwd|pwd|cli_auth)\s*=\s*)` +
		`('(?:[^'\\]|\\.)*'|"[^"]*"|[^\s&]+)()`),
	// The command lines of redis-cli and mysql.
	lazyregexp.New(`-cli\s(?:.*\s)?((?:-a|--pass)\s+)('[^']*'|"[^"]*"|\S+)()`),
	lazyregexp.New(`(?:mysql|mariadb)\s(?:.*\s)?(-p)('[^']*'|"[^"]*"|\S+)()`),
}

var (
	// urlPassword matches the password of a well-formed URL in any text, JSON included.
	urlPassword = lazyregexp.New(`(://[^\s"\\/:@]*:)((?:[^\s"\\/]|\\u)+)@`)
	// portAndPath matches a web address whose path, not its authority, contains the @.
	portAndPath = lazyregexp.New(`(?i)^https?://[^/@]*:[0-9]+/`)
)

// Redactor removes passwords from text. It replaces a password only together with its delimiters: replacing a password
// such as "postgres" everywhere would garble messages, and so reveal it. A nil Redactor knows only well-formed URLs.
// It is safe for concurrent use.
type Redactor struct {
	mu     sync.Mutex
	inputs []string
	typed  *strings.Replacer // for inputs; nil until it is needed, since most runs print nothing
}

// NewRedactor returns a Redactor for the passwords in inputs, which are arguments and values of variables.
func NewRedactor(inputs ...string) *Redactor {
	return &Redactor{inputs: slices.Clone(inputs)}
}

// partsOfNames has the matches of urlPassword in the names that were passed to Allow. All Redactors share it, since
// [Fit] and [Table] have none.
var partsOfNames = struct {
	sync.Mutex
	has map[string]bool
}{has: map[string]bool{}}

// maxPartsOfNames bounds the memory of a command that watches a backend. Its next poll adds the current names again.
const maxPartsOfNames = 100_000

// Allow says that name contains no password, even if it looks so, as docker://nginx:1.25@sha256:ab does. Neither does
// an input with which it begins.
func (r *Redactor) Allow(name string) {
	if r == nil {
		return
	}
	r.mu.Lock()
	before := len(r.inputs)
	r.inputs = slices.DeleteFunc(r.inputs, func(input string) bool { return strings.HasPrefix(name, input) })
	if len(r.inputs) < before {
		r.typed = nil
	}
	r.mu.Unlock()

	if !strings.Contains(name, "://") {
		return
	}
	partsOfNames.Lock()
	defer partsOfNames.Unlock()
	if len(partsOfNames.has) >= maxPartsOfNames {
		clear(partsOfNames.has)
	}
	for _, encode := range encodings {
		for _, match := range urlPassword().FindAllString(encode(name), -1) {
			partsOfNames.has[match] = true
		}
	}
}

func isPartOfName(match string) bool {
	partsOfNames.Lock()
	defer partsOfNames.Unlock()
	return partsOfNames.has[match]
}

// maskTyped masks the passwords of the inputs.
func (r *Redactor) maskTyped(text string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.typed == nil {
		r.typed = replacer(r.inputs)
	}
	return r.typed.Replace(text)
}

func replacer(inputs []string) *strings.Replacer {
	var pairs [][2]string
	for _, input := range inputs {
		for _, s := range findPasswords(input) {
			text, masked := input[s.before:s.after], input[s.before:s.start]+mask+input[s.end:s.after]
			for _, encode := range encodings {
				pairs = append(pairs, [2]string{encode(text), encode(masked)})
			}
		}
	}
	slices.SortFunc(pairs, func(a, b [2]string) int { return cmp.Compare(len(b[0]), len(a[0])) })
	var flat []string
	for _, p := range pairs {
		flat = append(flat, p[:]...)
	}
	return strings.NewReplacer(flat...)
}

// span locates a password, input[start:end], and the password with its delimiters, input[before:after].
type span struct{ before, start, end, after int }

// findPasswords returns the passwords in input. Overlapping ones are merged: an input may be read in several ways, and
// masking one reading must not expose a part of another.
func findPasswords(input string) (merged []span) {
	var all []span
	for i, pattern := range typedPasswords {
		for _, m := range pattern().FindAllStringSubmatchIndex(input, -1) {
			isPort := i == 0 && portAndPath().MatchString(input)
			isScheme := i > 0 && strings.HasPrefix(input[m[2]:], "://")
			if !isPort && !isScheme {
				all = append(all, span{m[2], m[4], m[5], m[7]})
			}
		}
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.before, b.before) })
	for _, s := range all {
		if n := len(merged) - 1; n >= 0 && s.before < merged[n].after {
			last := &merged[n]
			last.start, last.end, last.after = min(last.start, s.start), max(last.end, s.end), max(last.after, s.after)
		} else {
			merged = append(merged, s)
		}
	}
	return merged
}

// encodings are the ways in which pawl repeats an argument: as it is, or quoted for Go, JSON or a shell.
var encodings = []func(string) string{
	func(s string) string { return s },
	func(s string) string { q := strconv.Quote(s); return q[1 : len(q)-1] },
	func(s string) string {
		var q strings.Builder
		json.NewEncoder(JSONWriter{&q}).Encode(s)
		return strings.TrimSuffix(q.String()[1:], "\"\n")
	},
	func(s string) string { return strings.ReplaceAll(s, "'", `'\''`) },
}

// Redact returns text with its passwords masked.
func (r *Redactor) Redact(text string) string {
	if r != nil {
		text = r.maskTyped(text)
	}
	return urlPassword().ReplaceAllStringFunc(text, func(match string) string {
		m := urlPassword().FindStringSubmatch(match)
		isPlaceholder := m[2] == "password" // in help texts
		if isPlaceholder || isPartOfName(match) {
			return match
		}
		return m[1] + mask + "@"
	})
}

var loginPattern = lazyregexp.New(`:[^\s"]+@`)

// RedactLogins also masks user:password@host without a scheme. Lock names can look like that, so it is only for
// messages about arguments that were not understood.
func RedactLogins(text string) string {
	return loginPattern().ReplaceAllStringFunc(text, func(match string) string {
		if strings.HasPrefix(match, "://") {
			return match
		}
		return ":" + mask + "@"
	})
}

// Word returns s up to the first character that no keyword has. It is for repeating one item of a comma-separated flag:
// that may be a piece of a URL, in which a password is not recognized.
func Word(s string) string {
	if i := strings.IndexAny(s, ":= "); i >= 0 {
		return s[:i] + "…"
	}
	return s
}
