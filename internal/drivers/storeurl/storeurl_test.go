package storeurl

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
)

func TestParse(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]struct {
		user, password, path, text string
		hosts                      []string
	}{
		"redis://host": {text: "redis://host", hosts: []string{"host"}},
		"REDIS://me:p%40ss%2F@host:1/3?layout=x": {user: "me", password: "p@ss/", path: "/3", text: "redis://host:1/3",
			hosts: []string{"host:1"}},
		"redis+sentinel://:pw@h1:1,[::1]:2,h3/my": {password: "pw", path: "/my",
			text: "redis+sentinel://h1:1,[::1]:2,h3/my", hosts: []string{"h1:1", "[::1]:2", "h3"}},
		"unix:///run/a@b.sock?db=1": {path: "/run/a@b.sock", text: "unix:///run/a%40b.sock"},
		"unix://me:pw@/run/redis": {user: "me", password: "pw", path: "/run/redis",
			text: "unix:///run/redis"},
		"sqlite:locks.db": {path: "locks.db", text: "sqlite:locks.db"},
		"sqlite:///var/lib/my%20locks.db?x=1": {path: "/var/lib/my locks.db",
			text: "sqlite:///var/lib/my%20locks.db"},
		"mem:": {text: "mem:"},
		"kubernetes://jobs?context=kubernetes-admin@kubernetes": {text: "kubernetes://jobs", hosts: []string{"jobs"}},
		"kubernetes://?context=oidc:ann@example.com":            {text: "kubernetes://"},
		"postgres://app@db/shop?user=a%40b": {user: "app", path: "/shop", text: "postgres://db/shop",
			hosts: []string{"db"}},
	} {
		u, err := Parse(raw)
		if err != nil {
			t.Errorf("%q: %v", raw, err)
			continue
		}
		if u.User != want.user || u.Password != want.password || u.Path != want.path || u.String() != want.text ||
			!slices.Equal(u.Hosts, want.hosts) {
			t.Errorf("%q is read as %+v, %q", raw, u, u)
		}
	}
	u, _ := Parse("redis://h1,[::1]:2,[fe80::1]")
	if got := u.Addresses("6379"); !slices.Equal(got, []string{"h1:6379", "[::1]:2", "[fe80::1]:6379"}) {
		t.Errorf("addresses %q", got)
	}
}

const secret = "s3cret"

func TestErrorsHideSecrets(t *testing.T) {
	t.Parallel()
	for _, raw := range []string{
		"", secret, ":" + secret, "redis://user:/" + secret + "@host", "redis://user:?" + secret + "@host",
		"redis://user:#" + secret + "@host", "redis://user:p@" + secret + "/x@host",
		"redis://user:" + secret + "%zz@host", "redis://user:" + secret, "redis://user:x@" + secret + "@host",
		"redis://host#" + secret, "redis://host?a=%zz" + secret, "redis://me:" + secret + "@h1,,h2",
		"redis://me:" + secret + "@host:99999", "redis://me:" + secret + "@[host", "redis://" + secret + ":x:y",
		"redis://me: " + secret + "@host", "redis:me:" + secret + "@host",
		"kubernetes://" + secret + "?x@host", "kubernetes://me:/" + secret + "?a=b@host",
	} {
		u, err := Parse(raw)
		if err == nil && strings.Contains(u.String(), secret) {
			t.Errorf("%q is shown as %q", raw, u)
		}
		if err != nil && (strings.Contains(err.Error(), secret) || !errors.Is(err, driver.ErrInvalid)) {
			t.Errorf("%q: %v", raw, err)
		}
	}
}

// wellFormedPattern matches a login that is itself the start of a well-formed connection string, up to a parameter whose
// value may have an @. No reader can tell that it is a login.
var wellFormedPattern = regexp.MustCompile(`(?s)[?&](` + strings.Join(parametersWithAt, "|") + `)=|\(.+\)/.*\?`)

// FuzzSecrets puts a password among whatever the user writes around it: neither an error nor the text of the URL shows
// it.
func FuzzSecrets(f *testing.F) {
	for _, around := range []string{"", "/", "?", "#", "@", ":", "%", "%zz", "p@/", "a:b", ",", "[", " ", "\x00", "é"} {
		f.Add("redis", "user", around, "", "host:6379/0")
		f.Add("postgres", "", "", around, "h1,h2/db?sslmode=off")
		f.Add("mysql", around, around, around, around)
	}
	f.Add("\xff", "user", "@/", "", "host")
	f.Add("dbname=", "user", "", "", "host")
	f.Fuzz(func(t *testing.T, scheme, user, before, after, rest string) {
		if strings.Contains(user+before+after+rest+scheme, secret) || strings.ContainsAny(scheme, ":/") {
			return
		}
		if wellFormedPattern.MatchString(user + ":" + before + secret + after) {
			return
		}
		u, err := Parse(scheme + "://" + user + ":" + before + secret + after + "@" + rest)
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the error shows it: %v", err)
		}
		if err == nil && strings.Contains(u.String(), secret) {
			t.Errorf("the text shows it: %s", u)
		}
	})
}

func TestSecured(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	t.Setenv("PGHOST", "")
	for raw, want := range map[string]string{
		"postgres://a:b@db/x":                    "postgres://a:b@db/x?sslmode=verify-full",
		"postgres://a:b@db/x?pool=1":             "postgres://a:b@db/x?pool=1&sslmode=verify-full",
		"postgres://a:b@localhost,db:5433/x":     "postgres://a:b@localhost,db:5433/x?sslmode=verify-full",
		"postgres://db/x?":                       "postgres://db/x?sslmode=verify-full",
		"postgres://db/x?a=b&":                   "postgres://db/x?a=b&sslmode=verify-full",
		"postgres:///x?host=::1":                 "",
		"postgres://db/x?sslmode=disable":        "",
		"postgres://localhost:5432/x":            "",
		"postgres://127.0.0.1/x":                 "",
		"postgres://[::1]:5432/x":                "",
		"postgres:///x":                          "",
		"postgres:///x?host=/run/postgresql":     "",
		"postgres:///x?host=db":                  "postgres:///x?host=db&sslmode=verify-full",
		"postgres://localhost/x?host=10.0.0.1":   "postgres://localhost/x?host=10.0.0.1&sslmode=verify-full",
		"mysql://a:b@10.0.0.1/x":                 "mysql://a:b@10.0.0.1/x?tls=true",
		"mariadb://a:b@db/x?tls=skip-verify":     "",
		"mysql://a:b@db/x?socket=/run/mysqld.so": "",
		"mysql://a:b@localhost/x":                "",
		"no URL":                                 "",
	} {
		if want == "" {
			want = raw
		}
		if got := Secured(raw); got != want {
			t.Errorf("%s: %s, want %s", raw, got, want)
		}
	}
	t.Setenv("PGHOST", "db")
	if got := Secured("postgres:///x"); got != "postgres:///x?sslmode=verify-full" {
		t.Errorf("PGHOST: %s", got)
	}
	t.Setenv("PGSSLMODE", "require")
	if got := Secured("postgres://db/x"); got != "postgres://db/x" {
		t.Errorf("PGSSLMODE: %s", got)
	}
}
