package main

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/pawl-lock/pawl/sqllock"
)

// The client "pawl" is opened by its URL: over rueidis, or database/sql. These use the caller's client library.
const (
	pawlGoRedis = "pawl/go-redis"
	pawlPgx     = "pawl/pgxpool"
)

func isPawl(client string) bool { return client == "pawl" || strings.HasPrefix(client, "pawl/") }

// These are pawl's locks that serve strictly in order of arrival. They are opened by their URL, and have no targets.
const (
	pawlFair     = "FairMutex"
	pawlElection = "Election"
)

var strictClients = []string{pawlFair, pawlElection}

func usesPawl(client string) bool { return isPawl(client) || slices.Contains(strictClients, client) }

type acquireFunc func(ctx context.Context, locks *pawl.Client, name string) (*pawl.Lease, error)

func tryLock(ctx context.Context, locks *pawl.Client, name string) (*pawl.Lease, error) {
	return locks.Mutex(name).TryLock(ctx)
}

func lockFair(ctx context.Context, locks *pawl.Client, name string) (*pawl.Lease, error) {
	return locks.FairMutex(name).Lock(ctx)
}

func campaign(ctx context.Context, locks *pawl.Client, name string) (*pawl.Lease, error) {
	return locks.Election(name).Campaign(ctx, "")
}

// openByURL is the client "pawl".
func openByURL(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	if c.Name == tryCase {
		return openWith(tryLock)(ctx, url, c)
	}
	return bench.Pawl(openDriver)(ctx, url, c)
}

// openWith returns an opener of pawl whose sessions lock with acquire.
func openWith(acquire acquireFunc) bench.Opener {
	return func(ctx context.Context, url string, _ bench.Case) (*bench.Session, error) {
		d, err := openDriver(ctx, url)
		if err != nil {
			return nil, err
		}
		return newSession(d, acquire), nil
	}
}

func newSession(d driver.Driver, acquire acquireFunc) *bench.Session {
	locks := pawl.New(d)
	return &bench.Session{
		Lock: func(ctx context.Context, name string) (bench.Unlocker, error) {
			lease, err := acquire(ctx, locks, name)
			if err != nil {
				return nil, err
			}
			return lease, nil
		},
		Close: locks.Close,
	}
}

// openGoRedis is pawl over go-redis: on one server, or with Redlock on several.
func openGoRedis(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	d, closeLibrary := goRedisDriver(url)
	return openPawl(ctx, url, c, d, closeLibrary)
}

func goRedisDriver(url string) (d driver.Driver, closeLibrary func()) {
	var clients []*redis.Client
	var members []driver.Driver
	for _, host := range hostsOf(url) {
		client := redis.NewClient(&redis.Options{Addr: host})
		clients, members = append(clients, client), append(members, goredis.New(client, nil))
	}
	d = members[0]
	if len(members) > 1 {
		d = redlock.New(members, nil)
	}
	return d, func() {
		for _, client := range clients {
			client.Close()
		}
	}
}

// openPgx is pawl over a pgx pool with a connection for each of 16 goroutines, and some to spare.
func openPgx(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.MaxConns = concurrentGoroutines + 4
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	d := sqllock.NewPgx(pool, nil)
	if err := d.CreateSchema(ctx); err != nil {
		d.Close()
		pool.Close()
		return nil, err
	}
	return openPawl(ctx, url, c, d, pool.Close)
}

func sessionForCase(ctx context.Context, url string, c bench.Case, d driver.Driver) (*bench.Session, error) {
	if c.Name == tryCase {
		return newSession(d, tryLock), nil
	}
	return bench.Pawl(func(context.Context, string) (driver.Driver, error) { return d, nil })(ctx, url, c)
}

// openPawl returns a session over d whose Close also closes the client library.
func openPawl(ctx context.Context, url string, c bench.Case, d driver.Driver,
	closeClient func()) (*bench.Session, error) {
	s, err := sessionForCase(ctx, url, c, d)
	if err != nil {
		d.Close()
		closeClient()
		return nil, err
	}
	closePawl := s.Close
	s.Close = func() error {
		defer closeClient()
		return closePawl()
	}
	return s, nil
}
