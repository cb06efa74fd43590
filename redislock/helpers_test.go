package redislock_test

import (
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// connect is a client that knows nothing of pawl.
func connect(t testing.TB, s *redistest.Server) rueidis.Client {
	t.Helper()
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}, ForceSingleClient: true,
		DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func do(t testing.TB, c rueidis.Client, args ...string) rueidis.RedisMessage {
	t.Helper()
	msg, err := c.Do(t.Context(), c.B().Arbitrary(args...).Build()).ToMessage()
	if err != nil && !rueidis.IsRedisNil(err) {
		t.Fatalf("%q: %v", args, err)
	}
	return msg
}

func certain(err error) bool {
	for _, e := range []error{driver.ErrHeld, driver.ErrDone, driver.ErrMismatch, driver.ErrInvalid, driver.ErrNotDone,
		errors.ErrUnsupported} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func scriptCalls(t testing.TB, c rueidis.Client) int64 {
	t.Helper()
	n := int64(0)
	for line := range strings.SplitSeq(text(t, c, "INFO", "commandstats"), "\r\n") {
		if rest, ok := strings.CutPrefix(line, "cmdstat_evalsha:calls="); ok {
			calls, _, _ := strings.Cut(rest, ",")
			n, _ = strconv.ParseInt(calls, 10, 64)
		}
	}
	return n
}

// limited starts a server with a user who may do all but that, and returns its URL for that user.
func limited(t testing.TB, rules ...string) (*redistest.Server, string) {
	t.Helper()
	s := redistest.Start(t)
	s.Do(append([]string{"ACL", "SETUSER", "worker", "on", ">s3same", "~*", "&*", "+@all"}, rules...)...)
	return s, "redis://worker:s3same@" + s.Addr
}

func quiet(o *redislock.Options) *redislock.Options {
	if o == nil {
		o = &redislock.Options{}
	}
	o.Logger = slog.New(slog.DiscardHandler)
	return o
}
