package backend

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
)

func TestErrorNamesStrayCharacters(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hunter2\r")
	t.Setenv("PGPASSWORD", `"hunter2"`)
	marked := writeFile(t, "\ufeffhunter2")
	for _, c := range []struct {
		url  string
		err  error
		want string
	}{
		{"redis://:hunter2%20@h", driver.ErrDenied, "the password begins or ends with whitespace"},
		{"redis://:%EF%BB%BFhunter2@h", driver.ErrDenied, "an invisible character"},
		{"mysql://a@h/db?password=%27hunter2%27", driver.ErrDenied, "the password is in quotes"},
		{"redis://:DB_PASSWORD=hunter2@h", driver.ErrDenied, "looks like NAME=VALUE"},
		{"s3://bucket", driver.ErrDenied, "AWS_SECRET_ACCESS_KEY ends with a carriage return"},
		{"postgres://h/db", driver.ErrDenied, "PGPASSWORD is in quotes"},
		{"postgres://h/db?sslrootcert=" + marked, driver.ErrInvalid, "begins with a byte-order mark"},
	} {
		if got := newOpenError(c.url, c.err).Error(); !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s, want %q and no secret", c.url, got, c.want)
		}
	}
	if got := newOpenError("redis://:hunter2%20@h", errors.New("refused")).Error(); got != "redis://h: refused" {
		t.Errorf("an error that has another cause: %s", got)
	}
}

func TestMissingTableOfALayout(t *testing.T) {
	raw := "sqlite://" + writeFile(t, "") + "?layout=shedlock&table=jobs"
	_, err := Open(t.Context(), raw, "")
	missing, ok := errors.AsType[*MissingTableError](err)
	if !ok || !errors.Is(err, sqllock.ErrNoTables) || strings.Contains(err.Error(), "CreateSchema") {
		t.Fatalf("%v, want a missing table, without advice for Go programs", err)
	}
	db, err := sqllock.OpenDB(strings.Split(raw, "?")[0])
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(missing.Statements); err != nil {
		t.Fatal(err)
	}
	d, err := Open(t.Context(), raw, "")
	if err != nil {
		t.Fatalf("after the statements of the error: %v", err)
	}
	d.Close()
}
