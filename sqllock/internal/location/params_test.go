package location

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
)

func TestOtherClientsForms(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	for raw, want := range map[string]string{
		"jdbc:postgresql://h/db?currentSchema=s&ssl=false":                   "postgresql://h/db?search_path=s&sslmode=disable",
		"jdbc:mysql://h/db?user=u&password=p%40&useSSL=false&useUnicode=yes": "mysql://u:p%40@h/db?tls=false",

		"mysql://h/db?ssl-mode=DISABLED":  "mysql://h/db?tls=false",
		"mysql://h/db?connectTimeout=500": "mysql://h/db?timeout=500ms&tls=true",
		"u:p@tcp(h:1)/db?parseTime=true":  "mysql://u:p@h:1/db?parseTime=true&tls=true",
		"host=h dbname=db\r":              "postgres://h/db?sslmode=verify-full",
		"'POSTGRES://localhost/db'":       "postgres://localhost/db",
	} {
		if got, _, err := parse(raw); err != nil || got != want {
			t.Errorf("%q is read as %q, %v, want %q", raw, got, err, want)
		}
		db, _, _, err := Open(raw, File{})
		if err != nil {
			t.Errorf("%q: %v", raw, err)
			continue
		}
		db.Close()
	}
}

func TestInvalidParameterIsNamed(t *testing.T) {
	for raw, name := range map[string]string{
		"postgres://h/db?sslmode=s3cret":              "sslmode",
		"postgres://h/db?a=b&connect_timeout=s3cret":  "connect_timeout",
		"mysql://h/db?parseTime=s3cret":               "parseTime",
		"mysql://h/db?strict=s3cret":                  "strict",
		"postgres://h/db?pool_min_idle_conns=s3cret":  "pool_min_idle_conns",
		"mysql://h/db?tls=s3cret":                     "tls",
		"mysql://h/db?ssl-mode=s3cret":                "ssl-mode",
		"mysql://h/db?ssl-ca=s3cret":                  "ssl-ca",
		"mysql://h/db?verifyServerCertificate=s3cret": "verifyServerCertificate",
	} {
		_, _, _, err := Open(raw, File{})
		if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), `"`+name+`"`) ||
			strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v", raw, err)
		}
	}
}
