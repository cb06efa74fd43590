package main

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/cmd/pawl/bench"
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

// openGoRedis is pawl over go-redis: on one server, or with Redlock on several.
func openGoRedis(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	var clients []*redis.Client
	var members []driver.Driver
	for _, host := range hostsOf(url) {
		client := redis.NewClient(&redis.Options{Addr: host})
		clients, members = append(clients, client), append(members, goredis.New(client, nil))
	}
	d := members[0]
	if len(members) > 1 {
		d = redlock.New(members, nil)
	}
	return openPawl(ctx, url, c, d, func() {
		for _, client := range clients {
			client.Close()
		}
	})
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

// openPawl returns a session over d whose Close also closes the client library.
func openPawl(ctx context.Context, url string, c bench.Case, d driver.Driver,
	closeClient func()) (*bench.Session, error) {
	s, err := bench.Pawl(func(context.Context, string) (driver.Driver, error) { return d, nil })(ctx, url, c)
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
