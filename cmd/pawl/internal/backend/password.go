package backend

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// The environment variables that choose the backend and its password.
const (
	URLVariable          = "PAWL_BACKEND"
	PasswordVariable     = "PAWL_PASSWORD"
	PasswordFileVariable = "PAWL_PASSWORD_FILE"
)

// PasswordSource returns the flag or variable that supplies a password outside the URL, or "". file is the value of
// --password-file.
func PasswordSource(file string) string {
	switch {
	case file != "":
		return "--password-file"
	case os.Getenv(PasswordFileVariable) != "":
		return PasswordFileVariable
	case os.Getenv(PasswordVariable) != "":
		return PasswordVariable
	}
	return ""
}

// WithPassword adds the password of PasswordSource to the URL of a server that has none. If there is no such source and
// PAWL_BACKEND is the same URL with a password, that one is used, so that a command printed by pawl works as it is.
// Errors begin with the source.
func WithPassword(raw, file string) (string, error) {
	u, err := storeurl.Parse(raw)
	if err != nil || !IsServer(raw) {
		return raw, nil
	}
	if hasPassword(u) {
		if file != "" {
			return "", errors.New("--password-file: the URL already has a password: remove one of them")
		}
		return raw, nil
	}
	source := PasswordSource(file)
	switch {
	case source == "":
		if env := os.Getenv(URLVariable); IsServer(env) && Public(env) == Public(raw) {
			return Normalize(env)
		}
		return raw, nil
	case u.Scheme == "s3" && u.User == "" && file == "":
		return raw, nil // The AWS configuration has the credentials, and the variable is meant for another backend.
	case source == PasswordVariable:
		u.Password = strings.TrimRight(os.Getenv(source), "\r\n")
	default:
		u.Password, err = readPassword(passwordPath(file))
		if err != nil {
			return "", fmt.Errorf("%s: %w", source, err)
		}
	}
	if err := checkLogin(u); err != nil {
		return "", fmt.Errorf("%s: %w", source, err)
	}
	return u.Encode(), nil
}

func hasPassword(u *storeurl.URL) bool { return u.Password != "" || u.Params.Has("password") }

func passwordPath(file string) string { return cmp.Or(file, os.Getenv(PasswordFileVariable)) }

// checkLogin refuses a password without a user for a backend that needs both. The backend's error would blame the URL.
func checkLogin(u *storeurl.URL) error {
	if u.User != "" || u.Password == "" {
		return nil
	}
	switch kinds[u.Scheme] {
	case "s3":
		return errors.New("a secret key needs an access key ID: write s3://KEY-ID@bucket, or omit the password")
	case "etcd", "zk":
		return fmt.Errorf("a password needs a user: write %s://USER@host, or omit the password", u.Scheme)
	}
	return nil
}

// readPassword returns the only line of a file that is not blank. Spaces and quotes in it are part of the password.
func readPassword(path string) (string, error) {
	const limit = 4096
	text, err := textfile.ReadPassword(path)
	if err != nil {
		return "", err
	}
	lines := strings.Split(strings.TrimRight(string(text), "\r\n"), "\n")
	if len(lines) > 1 {
		lines = slices.DeleteFunc(lines, isBlankLine)
	}
	const rule = "it must contain only the password, on one line"
	switch {
	case slices.Contains(text, 0):
		return "", errors.New("the file has zero bytes in it, as UTF-16 does: save it as UTF-8")
	case len(text) > limit:
		return "", fmt.Errorf("the file is too long: %s of at most %d bytes", rule, limit)
	case len(lines) == 0 || lines[0] == "":
		return "", fmt.Errorf("the file is empty: %s", rule)
	case len(lines) > 1:
		return "", fmt.Errorf("the file has %d lines: %s", len(lines), rule)
	}
	return strings.TrimRight(lines[0], "\r"), nil
}

func isBlankLine(line string) bool { return strings.TrimFunc(line, textfile.IsBlank) == "" }

// WithNamedPasswords adds passwords to the URLs of several backends, from the lines NAME=PASSWORD of the password file.
// names has the NAME of each URL. A password without a name is never used, because it could reach the wrong server.
// The warnings say what was ignored.
func WithNamedPasswords(names, urls []string, file string) (result, warnings []string) {
	const remedy = "several backends need a password file with a line NAME=PASSWORD for each"
	result = slices.Clone(urls)
	source := PasswordSource(file)
	switch source {
	case "":
		return result, nil
	case PasswordVariable:
		return result, []string{source + " is ignored: " + remedy}
	}
	text, err := textfile.ReadPassword(passwordPath(file))
	if err != nil {
		return result, []string{fmt.Sprintf("%s is ignored: %v", source, err)}
	}
	for n, line := range textfile.Lines(text) {
		if isBlankLine(line) || line[0] == '#' {
			continue
		}
		name, password, _ := strings.Cut(line, "=")
		i := slices.Index(names, strings.TrimSpace(name))
		if i < 0 || password == "" {
			err = errors.New("it has no password for a backend of this command: " + remedy)
		} else {
			result[i], err = addPassword(result[i], password)
		}
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("line %d of %s is ignored: %v", n+1, source, err))
		}
	}
	return result, warnings
}

// addPassword returns raw with a password, or raw as it is and an error.
func addPassword(raw, password string) (string, error) {
	u, err := storeurl.Parse(raw)
	switch {
	case err != nil:
		return raw, err
	case !IsServer(raw):
		return raw, errors.New("its backend takes no password")
	case hasPassword(u):
		return raw, errors.New("its backend already has a password")
	}
	u.Password = password
	if err := checkLogin(u); err != nil {
		return raw, err
	}
	return u.Encode(), nil
}
