package sentinel_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// loginCase is a URL, and what opening it gives.
type loginCase struct {
	name, url string
	want      error
	hint      bool // the error names sentinel_password
}

func (c loginCase) run(t *testing.T) {
	t.Run(c.name, func(t *testing.T) {
		backend, err := redislock.Open(t.Context(), c.url, nil)
		if err == nil {
			locks := pawl.New(backend)
			defer locks.Close()
			err = locks.Mutex("job").Do(t.Context(), func(context.Context) error { return nil })
		}
		if !errors.Is(err, c.want) {
			t.Fatalf("got %v, want %v", err, c.want)
		}
		if err == nil {
			return
		}

		text := err.Error()
		if strings.Contains(text, "sentinel_password") != c.hint || strings.Contains(text, "s3same") {
			t.Errorf("%v; want no password in it, and the hint: %v", err, c.hint)
		}
		if c.want == pawl.ErrUnavailable && strings.Contains(text, "NOAUTH") {
			t.Errorf("%v; the command takes that reply for a denial", err)
		}
	})
}

// The Sentinels get the primary's password one after another, and then one of them dies.
func TestSentinelsWithAPassword(t *testing.T) {
	t.Parallel()
	s := redistest.NewSentinel(t)
	for _, sentinel := range s.Sentinels {
		sentinel.Do("SENTINEL", "SET", "mymaster", "down-after-milliseconds", "600000", "auth-pass", "s3same")
	}
	for _, server := range s.Servers {
		server.Do("CONFIG", "SET", "masterauth", "s3same", "requirepass", "s3same")
	}
	url := strings.Replace(s.URL, "://", "://:s3same@", 1)
	protect := func(i int) { s.Sentinels[i].Do("ACL", "SETUSER", "default", ">s3same") }

	loginCase{name: "only the primary refuses", url: s.URL, want: pawl.ErrDenied}.run(t)

	protect(0)
	loginCase{name: "one Sentinel refuses", url: url}.run(t)

	protect(1)
	protect(2)
	loginCase{name: "all Sentinels refuse", url: url, want: pawl.ErrDenied, hint: true}.run(t)
	loginCase{name: "the parameter", url: url + "?sentinel_password=s3same"}.run(t)
	loginCase{name: "a wrong password", url: url + "?sentinel_password=wrong", want: pawl.ErrDenied}.run(t)
	loginCase{name: "only a user", url: url + "?sentinel_user=nobody", want: pawl.ErrDenied}.run(t)

	s.Sentinels[2].Kill() // rueidis returns only the error of the one that it has tried last.
	loginCase{name: "the last Sentinel is dead", url: url, want: pawl.ErrUnavailable, hint: true}.run(t)
}
