package storeurl

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

func TestNormalize(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]string{
		" redis://h:1 \r\n":       "redis://h:1",
		"\ufeff\"REDIS://h/2\"\r": "redis://h/2",
		"'redis://:a%40b@h'":      "redis://:a%40b@h",
		"“valkey://h”":            "valkey://h",
		"etcd://h:1\r":            "etcd://h:1",
		"zk://h/a?timeout=4s\r":   "zk://h/a?timeout=4s",
		"\"file:///a b\"\r":       "file:///a b",
		"MEM: ":                   "mem:",

		// Paths that select the locks are not altered.
		"file:///dir\r":  "file:///dir\r",
		"file:dir ":      "file:dir ",
		"file:a@/b":      "file:a@/b",
		"etcd://h/app ":  "etcd://h/app ",
		"zk://h/locks\r": "zk://h/locks\r",

		"jdbc:postgresql://h/db?user=u":      "postgresql://h/db?user=u",
		"JDBC:MySQL://h/db":                  "mysql://h/db",
		"postgresql+psycopg2://u:p@h/db":     "postgresql://u:p@h/db",
		"mysql+pymysql://u:p@h/db":           "mysql://u:p@h/db",
		"mysql://u:p%40@tcp(h:1)/db":         "mysql://u:p%40@h:1/db",
		"u:p@s/s:@tcp(h:1)/db?parseTime=yes": "mysql://u:p%40s%2Fs%3A@h:1/db?parseTime=yes",
		"u@unix(/run/m.sock)/db?a=b":         "mysql://u@/db?socket=%2Frun%2Fm.sock&a=b",
		"u:p@/db":                            "mysql://u:p@127.0.0.1/db",
		"u:p@(:1)/db?@a=b;c#":                "mysql://u:p@127.0.0.1:1/db?%40a=b%3Bc%23",
		"u@unix/db":                          "mysql://u@/db?socket=%2Ftmp%2Fmysql.sock",
		"tcp([::1]:2)/db":                    "mysql://[::1]:2/db",

		`host=h port = 1 user=u password='a \'b' dbname=db ssl=x`: "postgres://u:a%20%27b@h:1/db?ssl=x",
		"host=/run/postgresql dbname=db":                          "postgres:///db?host=%2Frun%2Fpostgresql",
		"host=%2Ftmp dbname=db":                                   "postgres://%2Ftmp/db",
		"app.x=it's user=u TimeZone=UTC":                          "postgres://u@/?TimeZone=UTC&app.x=it%27s",
		"postgres://u:p?#@h:/db?role=a@b":                         "postgres://u:p%3F%23@h/db?role=a%40b",
		"postgres://u@v:p@:1/db":                                  "postgres://u%40v:p@/db?port=1",
		"host=::1 options='-c a=b'":                               "postgres://[::1]/?options=-c%20a%3Db",
	} {
		got, err := Normalize(raw)
		if err != nil || got != want {
			t.Errorf("Normalize(%q) = %q, %v, want %q", raw, got, err, want)
		}
		if again, _ := Normalize(got); again != got {
			t.Errorf("%q changes again, to %q", got, again)
		}
		if _, err := Parse(raw); err != nil && !strings.HasPrefix(raw, "file:") {
			t.Errorf("Parse(%q): %v", raw, err)
		}
	}
	for raw, want := range map[string]string{
		" \r":                                       "empty",
		`""`:                                        "empty",
		`"redis://:s3cret@h`:                        "quote",
		"REDIS_URL=redis://:s3cret@h":               "only the URL",
		"Host=h;Password=s3cret":                    "only the URL",
		"user=u;password=s3cret":                    "only the URL",
		"user=u,password=s3cret,host=h":             "only the URL",
		"user=u&password=s3cret":                    "only the URL",
		"host=h,user=u,password=s3cret":             "only the URL",
		"host=h user= password=s3cret TimeZone=UTC": "only the URL",
		"host=h TimeZone= password=s3cret":          "only the URL",
		"host=h TimeZone= sslpassword=s3cret":       "only the URL",
		"host=h dbname=db?password=s3cret":          "only the URL",
		"host=h user=u:password=s3cret":             "only the URL",
		"host=h TimeZone=UTC?password=s3cret":       "only the URL",
		"host=h TimeZone=UTC，password=s3cret":       "only the URL",
		"host=h user=u，password=s3cret":             "only the URL",
		"database=u:s3cret@tcp(h)/db":               "only the URL",
		"addr=h:6379 password=s3cret":               "only the URL",
		"host=h password='s3cret":                   "only the URL",
		"redis-cli -a s3cret -u redis://h":          "scheme",
		"redis://:s3cret@h x":                       "whitespace",
		"redis://" + strings.Repeat("x", 1e5):       "limit",
	} {
		_, err := Parse(raw)
		if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), secret) {
			t.Errorf("Parse(%.40q): %v, want %q", raw, err, want)
		}
	}
}

func TestCheckUnused(t *testing.T) {
	t.Parallel()
	u, _ := Parse("redis://h?db=1&colour=s3cret&password=a&s3cret")
	u.Take("db")
	u.Take("password")
	err := u.CheckUnused("db")
	if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), `"colour"`) ||
		strings.Contains(err.Error(), secret) {
		t.Errorf("got %v", err)
	}
	clear(u.Params)
	if err := u.CheckUnused("db"); err != nil {
		t.Error(err)
	}
}

func TestParseDuration(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]time.Duration{
		"30": 30 * time.Second, ".007": 7 * time.Millisecond, "30S": 30 * time.Second, " \"1M30s\"\r": 90 * time.Second,
		"1d": 24 * time.Hour, "1.5D": 36 * time.Hour, "1d2h": 26 * time.Hour, "500MS": 500 * time.Millisecond, "0": 0,
	} {
		if got, err := ParseDuration(in); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "-1", "1,5", "1h30", "1d2", "1d-2h", "d", "PT30S", "1e3", "inf", "1 s", "999999d",
		"99999999999999999999", "106751d24h"} {
		if got, err := ParseDuration(in); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", in, got)
		}
	}
}
