// Package textfile reads the small text files that people save for pawl: passwords, logins, certificates, keys, tokens
// and kubeconfigs. It removes what editors and shells add, such as byte-order marks. Its errors contain nothing of a
// file's content.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"unicode"

	xunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	byteOrderMark = "\ufeff"

	// maxSize stops the reading of a device that has no end.
	maxSize = 64 << 20
)

// Read returns the text of a file, as [Decode] does. If there is no file at path, it tries the path without the quotes
// and the whitespace around it. Its error is a [*ReadError].
func Read(path string) ([]byte, error) {
	path = Locate(path)
	content, err := readAll(path)
	if err != nil {
		return nil, newReadError(path, err)
	}
	return Decode(content), nil
}

// piped maps the paths of pipes to their text.
var piped sync.Map

// ReadCached is [Read], except that it keeps the text of a pipe, such as <(command), until the process ends. A pipe can
// be read only once, and some commands connect several times. It is not for libraries, whose callers may reuse a path.
func ReadCached(path string) ([]byte, error) {
	if text, ok := piped.Load(path); ok {
		return text.([]byte), nil
	}
	text, err := Read(path)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(Locate(path)); err == nil && !info.Mode().IsRegular() {
		piped.Store(path, text)
	}
	return text, nil
}

// Locate returns the path that [Read] opens: path if it exists, and otherwise its unquoted form.
func Locate(path string) string {
	if _, err := os.Stat(path); err == nil || errors.Is(err, fs.ErrPermission) {
		return path
	}
	return Unquote(path)
}

func readAll(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if len(content) > maxSize {
		return nil, fmt.Errorf("it is larger than %d MiB", maxSize>>20)
	}
	return content, err
}

// ReadPassword is [ReadCached] for a path that may by mistake be the password itself. Its error shows the path only if
// that is clearly one.
func ReadPassword(path string) ([]byte, error) {
	text, err := ReadCached(path)
	if e, ok := errors.AsType[*ReadError](err); ok {
		e.hidden = !isPath(e.path)
	}
	return text, err
}

// ReadError is the error for a file that cannot be read. It does not show a path that looks like the file's content.
type ReadError struct {
	Err error // the cause, without the path

	path   string
	hidden bool
}

func newReadError(path string, err error) *ReadError {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	return &ReadError{Err: err, path: path}
}

func (e *ReadError) Error() string {
	text := "cannot read the file: " + e.Err.Error()
	switch path := e.path; {
	case path == "":
		return "the path of the file is empty, apart from quotes and whitespace"
	case len(path) > 255 || strings.Contains(path, "\n") || strings.Contains(path, pemBegin):
		return text + ": give the path of a file, not its content"
	case strings.HasPrefix(path, "~/"):
		return text + ": only a shell expands ~, so write the full path"
	case e.hidden:
		return text + " (the path is not shown, in case it is the password)"
	}
	return fmt.Sprintf("cannot read the file %q: %v", e.path, e.Err)
}

func (e *ReadError) Unwrap() error { return e.Err }

// isPath reports whether s names a file that exists, or something below a directory that exists. The root and the
// current directory do not count, because every password would be in one of them.
func isPath(s string) bool {
	for p := s; p != filepath.Dir(p); p = filepath.Dir(p) {
		if _, err := os.Lstat(p); err == nil {
			return p == s || len(p) > 2 // A random secret may well begin with "..", or with "/a".
		}
	}
	return false
}

// Decode returns content without a byte-order mark, and converts UTF-16 with such a mark to UTF-8. Windows PowerShell
// writes that encoding by default. Any other content is returned as it is.
func Decode(content []byte) []byte {
	text, _, _ := transform.Bytes(xunicode.BOMOverride(transform.Nop), content) // It replaces invalid UTF-16, and cannot fail.
	return text
}

// Lines splits text at LF, CRLF and CR. A line loses a byte-order mark, which remains where files were concatenated.
func Lines(text []byte) []string {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimPrefix(line, byteOrderMark)
	}
	return lines
}

// IsBlank reports whether r is whitespace, a byte-order mark or a zero-width space.
func IsBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }

// Unquote returns s without surrounding whitespace and one pair of quotes, which .env files leave around a value.
func Unquote(s string) string {
	s = strings.TrimFunc(s, IsBlank)
	for _, pair := range [][2]string{{`"`, `"`}, {"'", "'"}, {"“", "”"}, {"‘", "’"}} {
		if rest, ok := strings.CutPrefix(s, pair[0]); ok {
			if inner, ok := strings.CutSuffix(rest, pair[1]); ok {
				return inner
			}
		}
	}
	return s
}

// Stray says what surrounds a value that was probably not meant as a part of it, as in "is in quotes". It returns "" if
// there is nothing.
func Stray(value string) string {
	switch trimmed := strings.TrimFunc(value, IsBlank); {
	case Unquote(value) != trimmed:
		return "is in quotes"
	case strings.HasSuffix(value, "\r"):
		return "ends with a carriage return"
	case trimmed != value:
		return "begins or ends with whitespace or an invisible character"
	}
	return ""
}

// HasByteOrderMark reports whether path is a regular file that begins with the mark of UTF-8 or UTF-16. It is for files
// that another library reads.
func HasByteOrderMark(path string) bool {
	if !IsRegular(path) {
		return false
	}
	content, _ := readAll(path) // The library reports a file that cannot be read.
	return !bytes.Equal(Decode(content), content)
}
