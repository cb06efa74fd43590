package goredis_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A client that no lock can be kept with is refused by every call, in words.
func TestBadClientsAreRefused(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": "127.0.0.1:1"}})
	defer ring.Close()
	var none *redis.Client
	var noCluster *redis.ClusterClient
	for _, c := range []struct {
		client redis.UniversalClient
		want   string
	}{{ring, "Ring"}, {nil, "nil"}, {none, "nil"}, {noCluster, "nil"},
		{struct{ redis.UniversalClient }{ring}, "*redis.ClusterClient"}} {
		d := goredis.New(c.client, nil)
		_, err := d.Enter(t.Context(), request("orders"))
		if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%T: %v; it should say %q", c.client, err, c.want)
		}
		if err := d.Renew(t.Context(), []driver.Hold{request("orders").Hold})[0]; !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("%T: Renew: %v", c.client, err)
		}
		if err := d.Close(); err != nil {
			t.Errorf("%T: Close: %v", c.client, err)
		}
	}
}

func TestClosedClientIsAPermanentError(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := single(t, s, redis.Options{})
	before := *c.Options()
	d := over(t, c, nil)
	if err := try(d, t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	d.Close()
	if err := c.Ping(t.Context()).Err(); err != nil {
		t.Errorf("Close of the driver closed the client: %v", err)
	}
	o := c.Options()
	if o.MaxRetries != before.MaxRetries || o.ContextTimeoutEnabled != before.ContextTimeoutEnabled ||
		o.ReadTimeout != before.ReadTimeout ||
		o.WriteTimeout != before.WriteTimeout {
		t.Errorf("the driver changed the client's options: %+v", o)
	}
	d = over(t, c, nil)
	c.Close()
	if err := try(d, t.Context(), "invoices"); !errors.Is(err, driver.ErrNotDone) ||
		!strings.Contains(err.Error(), "go-redis client was closed") {
		t.Errorf("Try over a client that was closed: %v", err)
	}
	if err := d.Renew(t.Context(), []driver.Hold{request("orders").Hold})[0]; !errors.Is(err, driver.ErrNotDone) ||
		errors.Is(err, driver.ErrNotHeld) {
		t.Errorf("Renew over a client that was closed: %v", err)
	}
}

// Somebody else has the only connection: pawl's request was not sent, and says what to do. A call that ends before is
// prompt.
func TestRequestWithoutAConnectionIsNotApplied(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := single(t, s, redis.Options{PoolSize: 1, PoolTimeout: 300 * time.Millisecond})
	d := over(t, c, nil)
	hog := c.Conn()
	if err := hog.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if err := try(d, t.Context(), "orders"); !errors.Is(err, driver.ErrNotDone) ||
		!strings.Contains(err.Error(), "PoolSize") {
		t.Errorf("Try without a free connection: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := try(d, ctx, "orders"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Try whose context ended: %v", err)
	}
	cancel()
	if err := try(d, ctx, "orders"); !errors.Is(err, driver.ErrNotDone) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Try whose context had ended: %v", err)
	}
	hog.Close()
	testkit.Eventually(t, "a lock with the connection that came back", func() bool {
		return try(d, t.Context(), "orders") == nil
	})
}

// With MaxActiveConns, go-redis refuses a command at once instead of waiting for a connection.
func TestRequestOverAnExhaustedPoolIsNotApplied(t *testing.T) {
	t.Parallel()
	c := single(t, redistest.Start(t), redis.Options{MaxActiveConns: 1})
	d := connected(t, over(t, c, nil))
	other := c.Conn()
	defer other.Close()
	if err := other.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	err := try(d, t.Context(), "orders")
	if !errors.Is(err, driver.ErrNotDone) || !strings.Contains(err.Error(), "MaxActiveConns") {
		t.Errorf("Try without a free connection: %v", err)
	}
}

// A server that cannot be reached has applied nothing.
func TestRequestToAnUnreachableServerIsNotApplied(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := single(t, s, redis.Options{})
	d := over(t, c, nil)
	s.Kill()
	for i := range 3 {
		err := try(d, t.Context(), fmt.Sprint("orders", i))
		if !errors.Is(err, driver.ErrNotDone) && !strings.Contains(fmt.Sprint(err), "EOF") &&
			!strings.Contains(fmt.Sprint(err), "reset") {
			t.Errorf("Try without a server: %v", err)
		}
	}
	s.Restart()
	testkit.Eventually(t, "a lock", func() bool { return try(d, t.Context(), "invoices") == nil })
}

// What no retry can fix ends Lock at once, with its cause.
func TestPermanentErrorsEndLockAtOnce(t *testing.T) {
	t.Parallel()
	s, guarded := redistest.Start(t), redistest.Start(t, "--requirepass", "made-up")
	with := func(o redis.Options) driver.Driver { return goredis.New(single(t, s, o), nil) }
	refusing := func(reply string) driver.Driver {
		return goredis.New(clientAt(t, redistest.StartRouter(t, func([]string) (string, string) { return "", reply })), nil)
	}
	closed := clientAt(t, s.Addr)
	closed.Close()
	closedRueidis, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	closedRueidis.Close()
	old := redistest.StartRouter(t, func(args []string) (string, string) { // what the probe finds on Redis 6.0
		return "", fmt.Sprintf("*2\r\n+%s\r\n*4\r\n+key\r\n:0\r\n+redis_version:6.0.16\r\n+", args[len(args)-1])
	})
	untrusting := redis.NewClient(&redis.Options{Addr: certtest.NewAuthority(t).Relay(s.Addr, "127.0.0.1", time.Hour),
		TLSConfig: &tls.Config{RootCAs: x509.NewCertPool()}})
	defer untrusting.Close()
	hooked := clientAt(t, s.Addr)
	hooked.AddHook(prefixHook{pipelines: false})
	for _, c := range []struct {
		d    driver.Driver
		is   error
		says string
	}{
		{goredis.New(clientAt(t, guarded.Addr), nil), pawl.ErrDenied, "requires a password"},
		{with(redis.Options{Username: "nobody", Password: "made-up"}), pawl.ErrDenied, "wrong user name"},
		{goredis.New(untrusting, nil), pawl.ErrDenied, "certificate"},
		{with(redis.Options{DB: 99}), pawl.ErrInvalid, "no such database"},
		{goredis.New(closed, nil), pawl.ErrInvalid, "client was closed"},
		{redislock.New(closedRueidis, nil), pawl.ErrInvalid, "client was closed"},
		{refusing("-ERR bad lua script for redis cluster"), pawl.ErrInvalid, "script_check_enable"},
		{refusing("-ERR unknown command 'EVAL'"), pawl.ErrInvalid, "lacks a command"},
		{goredis.New(clientAt(t, old), nil), pawl.ErrInvalid, "6.0.16 is too old"},
		{goredis.New(hooked, &redislock.Options{Replicas: 1}), pawl.ErrInvalid, "hook"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		_, err := locksOver(t, c.d).With(pawl.Options{TTL: time.Hour}).Mutex("orders").Lock(ctx)
		if !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.says) || ctx.Err() != nil {
			t.Errorf("got %v, want %v with %q", err, c.is, c.says)
		}
		cancel()
	}
}
