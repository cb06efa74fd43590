package backend

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPasswordFileAsPeopleSaveIt(t *testing.T) {
	for text, want := range map[string]string{
		"\r\n \npw\r\n\t\n":              "pw",
		"\xff\xfep\x00w\x00\r\x00\n\x00": "pw",
		"\ufeff pw \r\n":                 " pw ",
		"\"pw\"\n":                       `"pw"`,
		"p\rw\xe4\n":                     "p\rw\xe4",
		" \n":                            " ",
	} {
		if got, err := readPassword(writeFile(t, text) + "\r"); err != nil || got != want {
			t.Errorf("%q is read as %q, %v, want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "is empty", " \n \n": "is empty", "ann\n\nhunter2": "has 2 lines", "hunter2\x00": "UTF-8",
		strings.Repeat("hunter2", 600): "too long",
	} {
		_, err := readPassword(writeFile(t, text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.20q: %v, want %q and no secret", text, err, want)
		}
	}
}

func TestPasswordWithoutUser(t *testing.T) {
	t.Setenv(PasswordFileVariable, "")
	t.Setenv(PasswordVariable, "pw")
	for raw, want := range map[string]string{"s3://bucket": "s3://bucket", "s3://id@bucket": "s3://id:pw@bucket"} {
		if got, err := WithPassword(raw, ""); err != nil || got != want {
			t.Errorf("%s: %q, %v, want %q", raw, got, err, want)
		}
	}
	for _, c := range []struct{ raw, flag, want string }{
		{"s3://bucket", writeFile(t, "pw"), "--password-file: a secret key needs an access key ID"},
		{"zk://h", "", "PAWL_PASSWORD: a password needs a user"},
		{"etcd://h", "", "PAWL_PASSWORD: a password needs a user"},
	} {
		if _, err := WithPassword(c.raw, c.flag); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.raw, err, c.want)
		}
	}
}

func TestNamedPasswords(t *testing.T) {
	t.Setenv(PasswordFileVariable, "")
	t.Setenv(PasswordVariable, "hunter2")
	names := []string{"main", "orders", "own", "open"}
	urls := []string{"redis://a", "postgres://ann@b/db", "redis://:own@c", "redis://d"}
	file := writeFile(t, "\ufeffmain=p=w \r\n\r\n# comment\r\norders=x\r\nown=hunter2\r\nhunter2\r\nhunter2=\r\n")
	got, warnings := WithNamedPasswords(names, urls, file)
	want := []string{"redis://:p%3Dw%20@a", "postgres://ann:x@b/db", "redis://:own@c", "redis://d"}
	if !slices.Equal(got, want) || len(warnings) != 3 || strings.Contains(strings.Join(warnings, ""), "hunter2") {
		t.Errorf("%q with the warnings %q, want %q and 3 warnings without a secret", got, warnings, want)
	}
	for _, file := range []string{"", writeFile(t, "hunter2\n"), "hunter2"} {
		got, warnings := WithNamedPasswords(names, urls, file)
		if !slices.Equal(got, urls) || len(warnings) != 1 || strings.Contains(warnings[0], "hunter2") {
			t.Errorf("a password without a name: %q with the warnings %q", got, warnings)
		}
	}
}
