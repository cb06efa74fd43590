package redisfence_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/goredis/redisfence"
	rueidisfence "github.com/pawl-lock/pawl/redislock/redisfence"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func connect(t *testing.T, addr string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: testkit.Timeout})
	t.Cleanup(func() { c.Close() })
	return c
}

func hold(id string, token int64) fence.Lease {
	return guardtest.Shown{Lock: "lock", Hold: id, Number: token}
}

var (
	get       = redisfence.NewScript("return redis.call('GET', KEYS[1]) or '0'")
	set       = redisfence.NewScript("assert(#KEYS == 1 and #ARGV == 1); return redis.call('SET', KEYS[1], ARGV[1])")
	increment = redisfence.NewScript("return redis.call('INCR', KEYS[1])")
)

// number is a key as a guardtest.Register.
type number struct {
	guard    *redisfence.Guard
	resource string
}

func (n number) keys() []string { return []string{"number:" + n.resource} }

func (n number) Read(ctx context.Context, l fence.Lease) (int, error) {
	if err := n.guard.Claim(ctx, n.resource, l); err != nil {
		return 0, err
	}
	return get.Exec(ctx, n.guard, n.resource, l, n.keys(), nil).Int()
}

func (n number) ReadShared(ctx context.Context, l fence.Lease) (int, error) {
	return get.ExecShared(ctx, n.guard, n.resource, l, n.keys(), nil).Int()
}

func (n number) Write(ctx context.Context, l fence.Lease, v int) error {
	return set.Exec(ctx, n.guard, n.resource, l, n.keys(), []string{strconv.Itoa(v)}).Err()
}

func TestConformance(t *testing.T) {
	t.Parallel()
	g := redisfence.New(connect(t, redistest.Start(t).Addr), nil)
	guardtest.Run(t, func(resource string) guardtest.Register { return number{g, resource} })
}

func TestGuardsOfBothLibrariesShareTheirMarks(t *testing.T) {
	t.Parallel()
	s, ctx := redistest.Start(t), t.Context()
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}, DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ours, theirs := redisfence.New(connect(t, s.Addr), nil), rueidisfence.New(c, nil)
	if err := errors.Join(ours.Claim(ctx, "a", hold("new", 6)), theirs.Claim(ctx, "b", hold("new", 6))); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{theirs.Claim(ctx, "a", hold("old", 5)), ours.Claim(ctx, "b", hold("old", 5))} {
		if stale, ok := errors.AsType[*fence.StaleError](err); !ok || stale.Seen != 6 {
			t.Errorf("VIOLATION: an older token got %v", err)
		}
	}
}

func TestOnlyClaimsRaiseTheMark(t *testing.T) {
	t.Parallel()
	c, ctx := connect(t, redistest.Start(t).Addr), t.Context()
	g := redisfence.New(c, &redisfence.Options{Prefix: "marks:", Keep: time.Hour})
	err := errors.Join(g.Check(ctx, "r", hold("c", 9)), g.Claim(ctx, "r", hold("a", 5)), g.ClaimShared(ctx, "r", hold("b", 6)))
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Claim(ctx, "r", hold("a", 5)); !errors.Is(err, fence.ErrStale) {
		t.Errorf("%sa writer that is older than a reader got %v", testkit.ViolationIf(err == nil), err)
	}
	if ttl := c.TTL(ctx, "marks:r").Val(); ttl < 50*time.Minute || ttl > time.Hour {
		t.Errorf("the mark is kept for %v, want an hour", ttl)
	}
}

func TestScriptWhoseResponseIsLostRunsOnce(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	network := testkit.StartProxy(t, s.Addr)
	network.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Down && string(data) == ":1\r\n" {
			return testkit.Cut
		}
		return testkit.Pass
	})
	g := redisfence.New(connect(t, network.Addr), nil)
	err := increment.Exec(t.Context(), g, "r", hold("a", 5), []string{"runs"}, nil).Err()
	if runs := s.Do("GET", "runs"); runs != "1" || err == nil {
		t.Errorf("VIOLATION: the script ran %s times, with the error %v", runs, err)
	}
	if n, err := increment.Exec(t.Context(), g, "r", hold("a", 5), []string{"runs"}, nil).Int(); n != 2 || err != nil {
		t.Errorf("the next run returned %d, %v", n, err)
	}
}

func TestScriptInAClusterNeedsTheSlotOfItsResource(t *testing.T) {
	t.Parallel()
	cluster := redistest.NewCluster(t, 2, false, 60_000)
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Primaries[0].Addr}})
	defer c.Close()
	g := redisfence.New(c, nil)
	for _, resource := range []string{"{a}", "{b}"} { // on different nodes
		n, err := increment.Exec(t.Context(), g, resource, hold("a", 5), []string{resource + ":n"}, nil).Int()
		if n != 1 || err != nil {
			t.Errorf("%s: got %d, %v", resource, n, err)
		}
	}
	err := increment.Exec(t.Context(), g, "{a}", hold("a", 5), []string{"{b}:n"}, nil).Err()
	if err == nil || !strings.Contains(err.Error(), "slot") {
		t.Errorf("a key in another slot: got %v", err)
	}
}

func TestBadInputIsRefusedBeforeAnyRequest(t *testing.T) {
	t.Parallel()
	c, ctx, l := connect(t, redistest.Start(t).Addr), t.Context(), hold("a", 5)
	ring := redis.NewRing(&redis.RingOptions{})
	defer ring.Close()
	for _, bad := range []struct {
		says string
		err  error
	}{
		{"no client", redisfence.New(nil, nil).Claim(ctx, "r", l)},
		{"no client", redisfence.New((*redis.Client)(nil), nil).Claim(ctx, "r", l)},
		{"a Ring", redisfence.New(ring, nil).Claim(ctx, "r", l)},
		{"Options.Keep", redisfence.New(c, &redisfence.Options{Keep: time.Millisecond}).Claim(ctx, "r", l)},
		{"resource name", redisfence.New(c, nil).Claim(ctx, "", l)},
		{"flags", redisfence.NewScript("#!lua\nreturn 1").Exec(ctx, redisfence.New(c, nil), "r", l, nil, nil).Err()},
	} {
		if bad.err == nil || !strings.Contains(bad.err.Error(), bad.says) {
			t.Errorf("got %v, want an error that says %q", bad.err, bad.says)
		}
	}
	if dials := c.PoolStats().Misses; dials != 0 {
		t.Errorf("the client made %d connections", dials)
	}
}
