package backend

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestScheme(t *testing.T) {
	for raw, want := range map[string]string{"mem:": "mem", "MEM:": "mem", "file:///a/b": "file", "file:b": "file",
		"postgresql://h/b": "postgresql", "mysql://h/b": "mysql", "zk://h": "zk", "etcds://h": "etcds"} {
		if got, err := Scheme(raw); err != nil || got != want {
			t.Errorf("Scheme(%q) = %q, %v, want %q", raw, got, err, want)
		}
	}
	for raw, want := range map[string]string{
		"":                             "empty",
		"localhost:6379":               "not a URL",
		"me:s3cret@host":               "not a URL",
		"etdc://me:s3cret@h/":          "did you mean etcd://?",
		"mem://127.0.0.1:6379":         "takes no address",
		"fiel:///x":                    "did you mean file://?",
		"sqlite3:///x":                 "did you mean sqlite://?",
		"ftp://me:s3cret@h/?p=s3cret":  `unknown backend "ftp"`,
		"completely://me:s3cret@other": `unknown backend "completely"`,
	} {
		_, err := Scheme(raw)
		var u *URLError
		if !errors.As(err, &u) || !strings.Contains(err.Error(), want) {
			t.Errorf("Scheme(%q): %v, want %q", raw, err, want)
			continue
		}
		if strings.Contains(err.Error(), "s3cret") {
			t.Errorf("Scheme(%q) tells a secret: %v", raw, err)
		}
	}
}

func TestRedact(t *testing.T) {
	for raw, want := range map[string]string{
		"redis://me:s3cret@host:6379/1?password=s3cret": "redis://host:6379/1",
		"redis://me:/s3cret@host:6379/1":                "redis://…",
		"file:///a%20b":                                 "file:///a%20b",
		"mem:":                                          "mem:",
		"redis+sentinel://me:s3cret@h1:1,h2:2/primary?sentinel_password=s3cret": "redis+sentinel://h1:1,h2:2/primary",
		"redlock://me:s3cret@h1,h2:2,h3?tls=true":                               "redlock://h1,h2:2,h3",
		"zk://me:s3cret@h1,h2:2,h3/app?timeout=9s":                              "zk://h1,h2:2,h3/app",
		"redlock://me:s3cret,x@[,h2":                                            "redlock://…",
		"redis://h:s3cret@[":                                                    "redis://…",
		"redis:me:s3cret@h":                                                     "…",
		"s3cret@h":                                                              "…",
	} {
		if got := Redact(raw); got != want {
			t.Errorf("Redact(%q) = %q, want %q", raw, got, want)
		}
	}
}

func FuzzRedact(f *testing.F) {
	for _, rest := range []string{"h:6379/0", "h/?x=y#z", "[", "%zz", "@h", "h\x7f"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		const secret = "s3cretW0rd"
		if got := Redact("redis://me:" + secret + "@" + rest); strings.Contains(got, secret) &&
			!strings.Contains(rest, secret) {
			t.Errorf("Redact told the secret: %q", got)
		}
	})
}

// Stored tickets contain identities, so these must never change.
func TestIdentityOfADSNIsKept(t *testing.T) {
	for _, name := range []string{"PGHOST", "PGPORT", "PGSERVICE"} {
		t.Setenv(name, "")
	}
	for dsn, want := range map[string]string{
		`host=h port=1 dbname='a b' user=u options=-c\ a=b`: "postgres|postgres://h:1/a%20b|options=-c+a%3Db|",
		"host=h password= dbname='d'":                       "postgres|postgres://h/d||",
		"host=/run database=d pool_max_conns=9":             "postgres|postgres:///|database=d&host=%2Frun&pool_max_conns=9|",
		"postgresql:///d?host=/a@b&options=-c+a%3Db":        "postgres|postgresql:///d|host=%2Fa%40b&options=-c+a%3Db|",
		"u:p@/d?loc=Asia/Tokyo&charset=utf8":                "mysql|mysql://127.0.0.1/d|charset=utf8&loc=Asia%2FTokyo|",
		"u@v:p@tcp6([::1])/d?tls":                           "mysql|mysql://[::1]/d|tls=|",
		"u@unix(/a@b/s)/d":                                  "mysql|mysql:///d|socket=%2Fa%40b%2Fs|",
	} {
		if got := strings.ReplaceAll(Identity(dsn, ""), "\x00", "|"); got != want {
			t.Errorf("%q has the identity %q, want %q", dsn, got, want)
		}
	}
}

func TestIdentity(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"redis://me:s3cret@h:1/0", "redis://h:1/0", true},
		{"redis://h:1/0", "redis://h:1/1", false},
		{"redis://h:1", "redis://h:2", false},
		{"redis://h:1?layout=plain", "redis://h:1", false},
		{"redis://h:1?replicas=1", "redis://h:1", true},
		{"redis+cluster://h:1?replicas=1&layout=redisson", "redis+cluster://h:1?layout=redisson&replicas=2", true},
		{"redis+sentinel://h/p?sentinel_password=s3cret&db=2", "redis+sentinel://h/p?db=2", true},
		{"file:locks", "file://" + dir + "/locks", true},
		{"file:locks", "file:other", false},
		{"mysql://me:s3cret@h/d", "mysql://you@h/d", true},
		{"mysql://h/d?layout=plain", "mysql://h/d", false},
		{"postgres://h/d?layout=plain&table=a", "postgres://h/d?table=b&layout=plain", false},
		{"zk://h/a", "etcd://h/a", false},
	} {
		a, b := Identity(c.a, ""), Identity(c.b, "")
		if (a == b) != c.same {
			t.Errorf("%s and %s: %q and %q, want the same: %v", c.a, c.b, a, b, c.same)
		}
		if a == Identity(c.a, "app:") || strings.Contains(a+b, "s3cret") {
			t.Errorf("%s: %q with a prefix or a secret", c.a, a)
		}
	}
	if id := Identity("mem:", ""); id != "" {
		t.Errorf("mem: %q", id)
	}
}

// What a PostgreSQL URL omits comes from the environment, and the database is by default that of the user's name.
func TestIdentityOnPostgres(t *testing.T) {
	for _, name := range []string{"PGHOST", "PGPORT", "PGDATABASE", "PGUSER", "PGSERVICE"} {
		t.Setenv(name, "")
	}
	for _, c := range []struct {
		url, variable, value string
		same                 bool
	}{
		{"postgres:///d", "PGHOST", "other", false},
		{"postgres://h/d", "PGPORT", "5433", false},
		{"postgres://ann@h", "PGDATABASE", "other", false},
		{"postgres://h", "PGUSER", "other", false},
		{"postgres://", "PGSERVICE", "other", false},
		{"postgres://h/d", "PGHOST", "other", true},
		{"postgres:///d?host=h", "PGHOST", "other", true},
		{"postgres://h/d", "PGPORT", "5432", true},
		{"postgres://h:1/d", "PGPORT", "5433", true},
		{"postgres://h/d", "PGDATABASE", "other", true},
		{"postgres://h/d", "PGUSER", "other", true},
	} {
		before := Identity(c.url, "")
		t.Setenv(c.variable, c.value)
		if same := Identity(c.url, "") == before; same && !c.same {
			t.Errorf("VIOLATION: %s with %s would join the lock of another database", c.url, c.variable)
		} else if same != c.same {
			t.Errorf("%s with %s=%s is another backend", c.url, c.variable, c.value)
		}
		t.Setenv(c.variable, "")
	}
	if Identity("postgres://ann@h", "") == Identity("postgres://bob@h", "") {
		t.Error("VIOLATION: the default databases of two users are one backend")
	}
}

func TestDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"redis", "redis", 0}, {"rediss", "redis", 1}, {"reids", "redis", 2}, {"", "abc", 3},
		{"kitten", "sitting", 3}} {
		if got := distance(c.a, c.b); got != c.want {
			t.Errorf("distance(%q, %q) = %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

func TestLocal(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "my state?")
	t.Setenv("XDG_STATE_HOME", dir)
	u, err := Local()
	got := u.Text
	if err != nil || !strings.HasSuffix(got, "/my%20state%3F/pawl/locks") {
		t.Errorf("Local() = %q, %v", got, err)
	}
	s, err := Open(t.Context(), got, "")
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	fi, err := os.Stat(filepath.Join(dir, "pawl"))
	if err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("directory: %v, %v, want mode 0700", fi, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "pawl", "locks", "door")); err != nil {
		t.Errorf("the directory is elsewhere: %v", err)
	}
}

// Whatever PAWL_BACKEND says is understood, or refused without a word of its password.
func FuzzURL(f *testing.F) {
	for _, raw := range []string{"redlock://me:s3cretW0rd@h1,h2,h3?max_ttl=3s",
		"postgres://me:s3cretW0rd@h/db?layout=shedlock&clock=UTC", "mysql://h/db?layout=plain&utc=x", "file:///%2e%2e",
		"redis+sentinel://me:s3cretW0rd@h1,h2/my/3", "zk://h", ":", "file:a?b"} {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		Kind(raw)
		Identity(raw, "")
		_, err1 := Scheme(raw)
		_, _, err2 := members(raw)
		_, err3 := directory(raw)
		for _, err := range []error{err1, err2, err3} {
			if err != nil && strings.Contains(raw, "://me:s3cretW0rd@") && strings.Count(raw, "s3cretW0rd") == 1 &&
				strings.Contains(err.Error(), "s3cretW0rd") {
				t.Errorf("%q: %v", raw, err)
			}
		}
	})
}

func TestWithPassword(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("f@ le%40\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ raw, flag, variable, value, want string }{
		{"redis://h/1?layout=plain", file, PasswordVariable, "x", "redis://:f%40%20le%2540@h/1?layout=plain"},
		{"etcd://ann@h1,h2/app", "", PasswordFileVariable, file, "etcd://ann:f%40%20le%2540@h1,h2/app"},
		{"postgres://ann@h/db", "", PasswordVariable, "p/w\r", "postgres://ann:p%2Fw@h/db"},
		{"redis://:own@h", "", PasswordVariable, "x", "redis://:own@h"},
		{"file:///dir", file, PasswordVariable, "x", "file:///dir"},
		{"redis://ann@h", "", URLVariable, "redis://ann:x@h", "redis://ann:x@h"},
		{"redis://ann@other", "", URLVariable, "redis://ann:x@h", "redis://ann@other"},
	} {
		for _, name := range []string{URLVariable, PasswordVariable, PasswordFileVariable} {
			t.Setenv(name, "")
		}
		t.Setenv(c.variable, c.value)
		if got, err := WithPassword(c.raw, c.flag); err != nil || got != c.want {
			t.Errorf("%s with %s: %q, %v, want %q", c.raw, c.variable, got, err, c.want)
		}
	}
}

func TestWithoutReplicasChangesNothingElse(t *testing.T) {
	for _, raw := range []string{
		"redis://app:a%40b%20c%2B@127.0.0.1:1/2?layout=redisson&replicas=1",
		"rediss+sentinel://:secret@127.0.0.1:1,[::1]:2/primary/3?replicas=1",
		"unix://:secret@/missing/redis.sock?db=2&replicas=1",
		"redis://127.0.0.1:1?replicas=many",
		"redlock://127.0.0.1:1?replicas=2",
	} {
		want := strings.Replace(raw, "replicas=1", "replicas=0", 1)
		if got := withoutReplicas(raw); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
