package routine_test

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// clientKind is one way to connect to a deployment.
type clientKind struct {
	name  string
	open  func() driver.Driver
	setNX func(ctx context.Context, key string) error // through a client of the same kind, without pawl
}

const plainPrefix = "app:" // that of the documented ACL

// clientKinds returns Open, and each kind of client that NewUniversalClient returns for the servers.
func (d *deployment) clientKinds() []clientKind {
	switch d.servers {
	case replicated:
		addr := []string{d.address.Addr}
		return []clientKind{d.byURL("redis://", addr, ""), d.byGoRedis("go-redis", redis.UniversalOptions{Addrs: addr})}

	case sentinel:
		addrs := addresses(d.sentinels.Sentinels)
		o := redis.UniversalOptions{Addrs: addrs, MasterName: "mymaster", MaxRetries: -1, ReadTimeout: redisadvice.SentinelReadTimeout}
		byLatency := o
		byLatency.RouteByLatency = true
		return []clientKind{d.byURL("redis+sentinel://", addrs, "mymaster"), d.byGoRedis("go-redis", o), d.byGoRedis("RouteByLatency", byLatency)}

	case cluster:
		addrs := addresses(d.primaries())
		return []clientKind{d.byURL("redis+cluster://", addrs, ""), d.byGoRedis("go-redis", redis.UniversalOptions{Addrs: addrs}),
			d.byGoRedis("RouteByLatency", redis.UniversalOptions{Addrs: addrs, RouteByLatency: true})}
	}

	var urls, clients []clientKind
	for _, addr := range addresses(d.nodes) {
		urls = append(urls, d.byURL("redis://", []string{addr}, ""))
		clients = append(clients, d.byGoRedis("go-redis", redis.UniversalOptions{Addrs: []string{addr}}))
	}
	return []clientKind{quorumOf(urls), quorumOf(clients)}
}

func addresses(servers []*redistest.Server) (all []string) {
	for _, s := range servers {
		all = append(all, s.Addr)
	}
	return all
}

func (d *deployment) byURL(scheme string, addrs []string, primary string) clientKind {
	url := scheme + user + ":" + password + "@" + strings.Join(addrs, ",") + "/" + primary
	own, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: addrs, Username: user, Password: password, DisableCache: true,
		ForceSingleClient: scheme == "redis://", Sentinel: rueidis.SentinelOption{MasterSet: primary}, ClientSetInfo: rueidis.DisableClientSetInfo})
	d.must(err)
	d.t.Cleanup(own.Close)

	return clientKind{name: "Open",
		open: func() driver.Driver {
			if d.layout == plainKeys {
				backend, err := plain.Open(d.t.Context(), url, &plain.Options{Prefix: plainPrefix})
				d.must(err)
				return backend
			}
			backend, err := redislock.Open(d.t.Context(), url+"?layout="+d.layout, nil)
			d.must(err)
			return backend
		},
		setNX: func(ctx context.Context, key string) error {
			err := own.Do(ctx, own.B().Set().Key(key).Value("").Nx().PxMilliseconds(1).Build()).Error()
			if rueidis.IsRedisNil(err) {
				return nil
			}
			return err
		}}
}

func (d *deployment) byGoRedis(name string, o redis.UniversalOptions) clientKind {
	o.Username, o.Password = user, password
	connect := func() redis.UniversalClient {
		c := redis.NewUniversalClient(new(o))
		d.t.Cleanup(func() { c.Close() })
		return c
	}
	own := connect()

	return clientKind{name: name,
		open: func() driver.Driver {
			c := connect()
			c.AddHook(slowProbes{})
			switch d.layout {
			case plainKeys:
				return goredis.NewPlain(c, &goredis.PlainOptions{Prefix: plainPrefix})
			case redisson:
				return goredis.NewRedisson(c, nil)
			}
			return goredis.New(c, nil)
		},
		setNX: func(ctx context.Context, key string) error { return own.SetNX(ctx, key, "", time.Millisecond).Err() }}
}

// quorumOf has no SET NX: a majority of its members is always there, so it has no pause to compare with.
func quorumOf(members []clientKind) clientKind {
	return clientKind{name: members[0].name,
		open: func() driver.Driver {
			var all []driver.Driver
			for _, m := range members {
				all = append(all, m.open())
			}
			return redlock.New(all, &redlock.Options{Durable: true})
		},
		setNX: func(context.Context, string) error { return nil }}
}

func (d *deployment) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// slowProbes delays the command with which a probe looks for backups. Until the probe ends, the client knows of a new
// primary but not its status, and without a delay a request would rarely be sent in that time.
type slowProbes struct{}

func (slowProbes) DialHook(next redis.DialHook) redis.DialHook { return next }

func (slowProbes) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (slowProbes) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if slices.ContainsFunc(cmd.Args(), func(arg any) bool { return arg == "ZCARD" }) {
			time.Sleep(200 * time.Millisecond)
		}
		return next(ctx, cmd)
	}
}
