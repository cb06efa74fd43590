package console

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// mask replaces a password.
const mask = "***"

// typedPasswords match a password inside one argument or variable. The groups are the text just before the password,
// the password, and the text just after it.
var typedPasswords = []*regexp.Regexp{
	// A URL, whose password may be unescaped. It must be first.
	regexp.MustCompile(`(?s)://[^:/]*(:)(.+)(@)`),
	// A Go MySQL DSN.
	regexp.MustCompile(`(?s)^[^:]*(:)(.+)(@)(?:\w*\(.*\))?/[^@]*$`),
	// A URL without its scheme.
	regexp.MustCompile(`(?s)^[^:]*(:)(.+)(@)[^@]*:(?:6379|26379|5432|3306|2379|2181)\b`),
	// A parameter or a variable.
	regexp.MustCompile(`(?i)(?:^|[\s?&;"'=_-]|pg|ssl)((?:password|passwd|pwd|cli_auth)\s*=\s*)` +
		`('(?:[^'\\]|\\.)*'|"[^"]*"|[^\s&]+)()`),
	// The command lines of redis-cli and mysql.
	regexp.MustCompile(`-cli\s(?:.*\s)?((?:-a|--pass)\s+)('[^']*'|"[^"]*"|\S+)()`),
	regexp.MustCompile(`(?:mysql|mariadb)\s(?:.*\s)?(-p)('[^']*'|"[^"]*"|\S+)()`),
}

var (
	// urlPassword matches the password of a well-formed URL in any text, JSON included.
	urlPassword = regexp.MustCompile(`(://[^\s"\\/:@]*:)((?:[^\s"\\/]|\\u)+)@`)
	// portAndPath matches a web address whose path, not its authority, contains the @.
	portAndPath = regexp.MustCompile(`(?i)^https?://[^/@]*:[0-9]+/`)
)

// Redactor removes passwords from text. It replaces a password only together with its delimiters: replacing a password
// such as "postgres" everywhere would garble messages, and so reveal it. A nil Redactor knows only well-formed URLs.
type Redactor struct{ typed func() *strings.Replacer }

// NewRedactor returns a Redactor for the passwords in inputs, which are arguments and values of variables.
func NewRedactor(inputs ...string) *Redactor {
	return &Redactor{sync.OnceValue(func() *strings.Replacer { return replacer(inputs) })} // most runs print nothing
}

func replacer(inputs []string) *strings.Replacer {
	var pairs [][2]string
	for _, input := range inputs {
		for i, pattern := range typedPasswords {
			if i == 0 && portAndPath.MatchString(input) {
				continue
			}
			for _, m := range pattern.FindAllStringSubmatch(input, -1) {
				if i > 0 && m[1] == ":" && strings.HasPrefix(m[2], "//") { // the colon of a scheme
					continue
				}
				for _, encode := range encodings {
					pairs = append(pairs, [2]string{encode(m[1] + m[2] + m[3]), encode(m[1] + mask + m[3])})
				}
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

// encodings are the ways in which pawl repeats an argument: as it is, or quoted for Go, JSON or a shell.
var encodings = []func(string) string{
	func(s string) string { return s },
	func(s string) string { q := strconv.Quote(s); return q[1 : len(q)-1] },
	func(s string) string { q, _ := json.Marshal(s); return string(q[1 : len(q)-1]) },
	func(s string) string { return strings.ReplaceAll(s, "'", `'\''`) },
}

// Redact returns text with its passwords masked.
func (r *Redactor) Redact(text string) string {
	if r != nil {
		text = r.typed().Replace(text)
	}
	return urlPassword.ReplaceAllStringFunc(text, func(match string) string {
		m := urlPassword.FindStringSubmatch(match)
		if m[2] == "password" { // the placeholder in help texts
			return match
		}
		return m[1] + mask + "@"
	})
}

var loginPattern = regexp.MustCompile(`:[^\s"]+@`)

// RedactLogins also masks user:password@host without a scheme. Lock names can look like that, so it is only for
// messages about arguments that were not understood.
func RedactLogins(text string) string {
	return loginPattern.ReplaceAllStringFunc(text, func(match string) string {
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
