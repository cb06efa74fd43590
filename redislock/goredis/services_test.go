package goredis_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A managed service may have slots behind one address.
func TestSlotsBehindOneAddress(t *testing.T) {
	t.Parallel()
	addr := redistest.NewCluster(t, 1, false, 60_000).Primaries[0].Addr
	renewsAll(t, openURL(t, "redis://"+addr, nil), 100)
	renewsAll(t, over(t, clientAt(t, addr), nil), 100)
	plain := locksOver(t, goredis.NewPlain(clientAt(t, addr), nil))
	if err := plain.Mutex("orders").Do(t.Context(), nothing); err != nil {
		t.Error(err)
	}

	node := redistest.NewCluster(t, 2, false, 60_000).Primaries[0]
	if err := try(over(t, clientAt(t, node.Addr), nil), t.Context(), "orders"); !errors.Is(err, driver.ErrInvalid) ||
		!strings.Contains(err.Error(), "cluster client") {
		t.Errorf("a single-server client at one node of two: %v", err)
	}
}

// A service that reports a standalone server may begin to refuse keys of different slots.
func TestCrossSlotEndsMerging(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	var strict atomic.Bool
	addr := redistest.StartRouter(t, func(args []string) (string, string) {
		if strict.Load() && strings.Contains(strings.Join(args, " "), " pawl:clock ") {
			return "", "-CROSSSLOT Keys in request don't hash to the same slot"
		}
		return s.Addr, ""
	})
	d := over(t, clientAt(t, addr), &redislock.Options{NoMessages: true})
	renewsAll(t, d, 3)
	strict.Store(true)
	renewsAll(t, d, 3)
}

func TestNoMergingKeepsEachScriptToOneName(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	addr := redistest.StartRouter(t, func(args []string) (string, string) {
		if all := strings.Join(args, " "); strings.HasPrefix(all, "EVAL") && strings.Contains(all, "{many:") {
			var n int
			fmt.Sscan(args[2], &n)
			for _, key := range args[3 : 3+n] {
				if !strings.HasPrefix(key, args[3]) {
					t.Errorf("%s and %s in one script", args[3], key)
				}
			}
		}
		return s.Addr, ""
	})
	renewsAll(t, over(t, clientAt(t, addr), &redislock.Options{NoMessages: true, NoMerging: true}), 100)
}

func TestServiceWithoutAdminCommands(t *testing.T) {
	t.Parallel()
	var args []string
	for command := range strings.FieldsSeq("HELLO CLIENT CONFIG INFO SCRIPT COMMAND CLUSTER") {
		args = append(args, "--rename-command", command, "")
	}
	s := redistest.Start(t, args...)
	renewsAll(t, openURL(t, s.URL, nil), 40)
	renewsAll(t, over(t, clientAt(t, s.Addr), nil), 40)
}

// The documented ACL is enough for Redisson's layout in a cluster, where its clients use sharded messages.
func TestDocumentedACLWithShards(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 1, false, 60_000)
	s := c.Primaries[0]
	acl := redistest.DocumentedACL(t, "../doc.go", "in a cluster", "for NewRedisson", "NewRedisson with shards")
	s.Do(append([]string{"ACL", "SETUSER", "pawl", "on", ">made-up"}, acl...)...)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{s.Addr}, Username: "pawl",
		Password: "made-up", DisableIdentity: true})
	defer client.Close()
	for i, d := range []*redislock.Driver{goredis.NewRedisson(client, nil),
		openURL(t, "redis+cluster://pawl:made-up@"+s.Addr+"?layout=redisson", nil)} {
		// A name for each driver: a release reserves the lock for Redisson's waiters for a moment.
		name := "stock" + strconv.Itoa(i)
		channel := "redisson_lock__channel:{" + name + "}"
		held, java := acquire(t, d, name).Hold, clientAt(t, s.Addr).SSubscribe(t.Context(), channel)
		if _, err := java.Receive(t.Context()); err != nil {
			t.Fatal(err)
		}
		waiter, told := waitsFor(t, d, name)
		testkit.Eventually(t, "a sharded message reaches the waiter", func() bool {
			s.Do("SPUBLISH", channel, "x")
			return told.Load()
		})
		if err := errors.Join(waiter.Leave(t.Context()), d.Release(t.Context(), held, driver.End{})); err != nil {
			t.Fatal(err)
		}
		for released := false; !released; {
			msg, err := java.ReceiveTimeout(t.Context(), testkit.Timeout)
			if err != nil {
				t.Fatalf("the release was not published: %v; %s", err, s.Do("ACL", "LOG"))
			}
			released = msg.(*redis.Message).Payload == "0"
		}
		java.Close()
		d.Close()
	}
}
