package goredis_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

const independent = "ok quorum: the 3 members are independent"

// startMembers starts three servers that sync every write. Besides its Addr, each has a loopback address of its own.
func startMembers(t *testing.T) (servers []*redistest.Server, ownAddrs []string) {
	for _, host := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"} {
		s := redistest.Start(t, "--bind", "127.0.0.1", host, "--appendonly", "yes", "--appendfsync", "always")
		addWorker(t, s)
		servers = append(servers, s)
		ownAddrs = append(ownAddrs, fmt.Sprint(host, ":", s.Port()))
	}
	return servers, ownAddrs
}

// quorumOnly reports only the check "quorum". Others depend on the time, and on when a client notices a dead member.
type quorumOnly struct{ *redlock.Driver }

func (q quorumOnly) Examine(ctx context.Context, ttl time.Duration) []driver.Finding {
	return slices.DeleteFunc(q.Driver.Examine(ctx, ttl), func(f driver.Finding) bool { return f.Check != "quorum" })
}

// quorumsOf returns a Redlock for each of clientKinds.
func quorumsOf(t *testing.T, addrs []string, user string, opts *redlock.Options) (all examiners) {
	for _, kind := range clientKinds {
		var members []driver.Driver
		for _, addr := range addrs {
			members = append(members, kind.open(t, endpoint{addr: addr, user: user}))
		}
		q := redlock.New(members, opts)
		t.Cleanup(func() { q.Close() })
		all = append(all, quorumOnly{q})
	}
	return all
}

func TestExamineFindsMembersOnOneHost(t *testing.T) {
	t.Parallel()
	s, addrs := startMembers(t)
	quorumsOf(t, []string{s[0].Addr, addrs[1], s[2].Addr}, "", nil).want(t,
		"warning quorum: members 1 and 3 are on one host .* -> give each member a host")
	quorumsOf(t, addrs, "", nil).want(t, independent)
}

func TestExamineDoesNotGuessTheHostsOfMembers(t *testing.T) {
	t.Parallel()
	s, _ := startMembers(t)
	members := []driver.Driver{over(t, single(t, s[0], redis.Options{}), nil)}
	for _, local := range s[1:] {
		c := redis.NewClient(&redis.Options{Network: "unix", Addr: local.Socket})
		t.Cleanup(func() { c.Close() })
		members = append(members, over(t, c, nil))
	}
	q := redlock.New(members, nil)
	defer q.Close()

	examiners{q}.want(t, "ok quorum: not checked: .*: 2, 3 ->")
}

// go-redis gives such clients the address localhost:6379, which they never use.
func TestExamineDoesNotCountTheDefaultAddressBesideADialer(t *testing.T) {
	t.Parallel()
	s, _ := startMembers(t)
	quorum := func(addrOf func(*redistest.Server) string) examiners {
		var members []driver.Driver
		for _, server := range s {
			dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", server.Addr)
			}
			c := redis.NewClient(&redis.Options{Addr: addrOf(server), Dialer: dial})
			t.Cleanup(func() { c.Close() })
			members = append(members, over(t, c, nil))
		}
		q := redlock.New(members, nil)
		t.Cleanup(func() { q.Close() })
		return examiners{quorumOnly{q}}
	}

	quorum(func(*redistest.Server) string { return "" }).want(t, "ok quorum: not checked: .*: 1, 2, 3 ->")
	quorum(func(s *redistest.Server) string { return fmt.Sprint("localhost:", s.Port()) }).want(t,
		"warning quorum: members 1 and 2 are on one host .localhost.")
}

func TestExamineDurableQuorum(t *testing.T) {
	t.Parallel()
	s, addrs := startMembers(t)
	durable := &redlock.Options{Durable: true}
	asAdmin, asWorker := quorumsOf(t, addrs, "", durable), quorumsOf(t, addrs, "worker", durable)
	const cannotTell = "warning quorum: .*member 2 does not report whether it syncs.* -> .*CONFIG GET"
	asWorker.want(t, cannotTell)
	asAdmin.want(t, independent)

	for _, c := range []struct{ fault, remedy, says string }{
		{"appendfsync everysec", "appendfsync always", "appendfsync always.* -> change these settings"},
		{"no-appendfsync-on-rewrite yes", "no-appendfsync-on-rewrite no", "no-appendfsync-on-rewrite no.* -> change these settings"},
		{"appendonly no", "appendonly yes", "append-only file.* -> change these settings.*CONFIG SET appendonly yes"},
	} {
		configure(s[1], c.fault)
		asWorker.want(t, cannotTell)
		asAdmin.want(t, "warning quorum: .*member 2 does not sync.*"+c.says)

		configure(s[1], c.remedy)
		asAdmin.want(t, independent)
	}
}

func TestExamineHasARemedyForEachWeaknessOfAQuorum(t *testing.T) {
	t.Parallel()
	s, addrs := startMembers(t)
	all := quorumsOf(t, addrs, "", nil)

	configure(s[0], "appendonly no")
	all.want(t, "warning quorum: member 1 keeps nothing.* -> .*appendonly yes")
	configure(s[0], "appendonly yes")
	all.want(t, independent)

	replica := replicaOf(t, s[1])
	all.want(t, "warning quorum: member 2 has replicas.* -> remove the member's replicas")
	replica.Kill()
	testkit.Eventually(t, "no replica", func() bool { return strings.Contains(s[1].Do("INFO"), "connected_slaves:0") })
	all.want(t, independent)

	s[2].Do("ACL", "SETUSER", "default", "-info")
	all.want(t, "warning quorum: member 3 could not be queried.* -> .*privileges")
	s[2].Do("ACL", "SETUSER", "default", "+info")
	all.want(t, independent)

	s[2].Kill()
	all.want(t, "warning quorum: member 3 could not be queried.* -> restore the member")
	s[2].Restart()
	quorumsOf(t, addrs, "", nil).want(t, independent)
}
