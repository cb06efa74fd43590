package goredis_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// logLines is a log that is read line by line.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func (l logLines) next(t *testing.T) string {
	t.Helper()
	select {
	case line := <-l:
		return line
	case <-time.After(testkit.Timeout):
		t.Fatal("nothing was logged")
		return ""
	}
}

// The password changes while the client has connections, so the subscription's new connection is the first to be refused.
func TestLogTellsAWrongPasswordFromAMissingPrivilege(t *testing.T) {
	t.Parallel()
	for _, library := range []string{"Open", "go-redis"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			s, log := redistest.Start(t), make(logLines, 16)
			s.Do("ACL", "SETUSER", "worker", "on", ">s3same", "~*", "&*", "+@all")
			o := &redislock.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}
			var d *redislock.Driver
			if library == "Open" {
				d = openURL(t, "redis://worker:s3same@"+s.Addr, o)
			} else {
				d = connected(t, over(t, single(t, s, redis.Options{Username: "worker", Password: "s3same"}), o))
			}

			s.Do("ACL", "SETUSER", "worker", "resetpass", ">another")
			if _, err := d.Watch(t.Context(), "orders"); err != nil {
				t.Fatal(err)
			}
			line := log.next(t)
			if !strings.Contains(line, "WRONGPASS") || strings.Contains(line, "ACL") || strings.Contains(line, "s3same") {
				t.Errorf("after a change of the password: %s", line)
			}

			s.Do("ACL", "SETUSER", "worker", ">s3same", "-subscribe")
			if line := log.next(t); !strings.Contains(line, "ACL SETUSER") {
				t.Errorf("without the privilege: %s", line)
			}
		})
	}
}
