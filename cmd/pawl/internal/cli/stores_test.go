package cli

import (
	"strings"
	"testing"
)

func TestNameOfABackendIsToldFromAKeyword(t *testing.T) {
	for arg, want := range map[string]string{
		"redis://h?db=1":                  "",
		"u:p=@tcp(h)/db":                  "",
		"host=h dbname=db":                "",
		"TimeZone=UTC host=h":             "",
		"user=app password=x":             "",
		"password=YQ== host=h dbname=db":  "",
		"password=YWI= host=h dbname=db":  "",
		"host=10.0.0.5 password=x@/y":     "",
		"main=redis://h":                  "main",
		"password=redis://h":              "password",
		"main=nonsense":                   "main",
		"user=mem:":                       "user",
		"database=u:p@tcp(h)/db":          "database",
		"service=u:p@tcp(h)/db":           "service",
		"main=host=h dbname=db":           "main",
		"Main=host=h dbname=db":           "Main",
		"eu.db1=user=app host=h dbname=x": "eu.db1",
	} {
		wantURL := strings.TrimPrefix(arg, want+"=")
		if name, url := cutName(arg); name != want || url != wantURL {
			t.Errorf("%q has the name %q and the URL %q, want %q and %q", arg, name, url, want, wantURL)
		}
	}
}
