package goredis_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Locks read the replies of scripts, which have the same types over every client. Examine also reads maps and verbatim
// strings, which differ by library and protocol. So these tests examine each state of a server over all of them.

// clientKind is a client library and a version of RESP.
type clientKind struct {
	library  string
	protocol int
}

var clientKinds = []clientKind{{"rueidis", 3}, {"rueidis", 2}, {"go-redis", 3}, {"go-redis", 2}}

// endpoint says how a driver connects.
type endpoint struct {
	addr     string
	cluster  bool
	user     string // its password is "sesame"; "": the default user
	replicas int    // Options.Replicas
}

func (k clientKind) open(t *testing.T, e endpoint) *redislock.Driver {
	t.Helper()
	opts := &redislock.Options{Replicas: e.replicas}
	scheme, login, password := "redis", "", ""
	if e.cluster {
		scheme = "redis+cluster"
	}
	if e.user != "" {
		login, password = e.user+":sesame@", "sesame"
	}

	if k.library == "rueidis" {
		return openURL(t, fmt.Sprintf("%s://%s%s?protocol=%d", scheme, login, e.addr, k.protocol), opts)
	}
	c := redis.NewUniversalClient(&redis.UniversalOptions{Addrs: []string{e.addr}, IsClusterMode: e.cluster,
		Protocol: k.protocol, Username: e.user, Password: password})
	t.Cleanup(func() { c.Close() })
	return over(t, c, opts)
}

// examiners has a driver for each of clientKinds.
type examiners []driver.Examiner

func examinersOf(t *testing.T, e endpoint) (all examiners) {
	t.Helper()
	for _, kind := range clientKinds {
		all = append(all, kind.open(t, e))
	}
	return all
}

// varying matches what may differ between two reports: the memory in use, and the text of a failed request.
var varying = regexp.MustCompile(`\d+%|redis: .*`)

// want checks that all drivers report the same, and that each pattern matches from the beginning of a line. A finding is
// the line "level check: why -> remedy".
func (all examiners) want(t *testing.T, patterns ...string) {
	t.Helper()
	reports := make([]string, len(all))
	task.Each(all, len(all), func(i int, d driver.Examiner) {
		for _, f := range d.Examine(t.Context(), time.Minute) {
			if f.Check == "confirmation" && f.Level == driver.Warning { // It depends on the measured latency of a replica.
				continue
			}
			reports[i] += fmt.Sprintf("%v %s: %s -> %s\n", f.Level, f.Check, varying.ReplaceAllString(f.Why, "…"), f.Remedy)
		}
	})

	for i, report := range reports {
		if report != reports[0] {
			t.Errorf("%v reports\n%sbut %v reports\n%s", clientKinds[0], reports[0], clientKinds[i], report)
		}
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)^" + pattern).MatchString(reports[0]) {
			t.Errorf("no line matches %q in\n%s", pattern, reports[0])
		}
	}
}

// configure applies settings, given as "name value name value".
func configure(s *redistest.Server, settings string) {
	for pair := range slices.Chunk(strings.Fields(settings), 2) {
		s.Do("CONFIG", "SET", pair[0], pair[1])
	}
}

// addWorker adds the user "worker" with the documented ACL, which has no CONFIG GET.
func addWorker(t *testing.T, s *redistest.Server) {
	s.Do(append([]string{"ACL", "SETUSER", "worker", "on", ">sesame"}, redistest.DocumentedACL(t, "../doc.go")...)...)
}

func TestExamineAgreesOverAllClients(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	all := examinersOf(t, endpoint{addr: s.Addr})
	all.want(t, "ok scripts", "ok clock", "ok role", "ok eviction", "ok messages", "warning persistence: .*nothing on disk")

	s.Do("CONFIG", "SET", "save", "3600 1")
	all.want(t, "warning persistence: .*snapshots only")

	configure(s, "appendonly yes maxmemory 1gb maxmemory-policy allkeys-lru")
	all.want(t, "ok persistence: .*the last second", "failure eviction: .*allkeys.* -> .*volatile-lru")

	s.Do("SET", "pawl:clock", "the application's")
	replicaOf(t, s)
	all.want(t, "warning keys", "warning replicas", "ok failover")
	examinersOf(t, endpoint{addr: s.Addr, replicas: 2}).want(t, "failure writes: 1 of the 2 replicas")

	addWorker(t, s)
	s.Do("ACL", "SETUSER", "worker", "-subscribe")
	examinersOf(t, endpoint{addr: s.Addr, user: "worker"}).want(t,
		"ok persistence: .*not checked: appendfsync", "warning messages: .* -> let the user SUBSCRIBE")
}

func TestExamineFindsLocksThatAreNotFlushed(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "no")
	all := examinersOf(t, endpoint{addr: s.Addr})
	all.want(t, "warning persistence: .* -> set appendfsync everysec")

	for fsync, promise := range map[string]string{"everysec": "the last second", "always": "each lock is on disk"} {
		configure(s, "no-appendfsync-on-rewrite yes appendfsync "+fsync)
		all.want(t, "warning persistence: .* -> set no-appendfsync-on-rewrite no")

		configure(s, "no-appendfsync-on-rewrite no")
		all.want(t, "ok persistence: .*"+promise)
	}
}

// Of the tested servers, only Redis 8 refuses SUBSCRIBE while it is full.
func TestExamineBlamesNoPrivilegeOnAFullServer(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	all := examinersOf(t, endpoint{addr: s.Addr})
	configure(s, "maxmemory 1")

	messages := "ok messages"
	subscription := single(t, s, redis.Options{}).Subscribe(t.Context(), "any")
	defer subscription.Close()
	if _, err := subscription.Receive(t.Context()); err != nil {
		messages = "warning messages: .*out of memory.* -> raise maxmemory"
	}
	all.want(t, "failure writes: .*out of memory", messages)

	configure(s, "maxmemory 1gb")
	all.want(t, "ok messages")
}
