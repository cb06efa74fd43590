package main

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redlock"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/zklock"
)

var (
	backend driver.Driver
	locks   *pawl.Client
)

// open connects to the backend at q.Value in the way that q.Kind names.
func open(ctx context.Context, q request) (_ response, err error) {
	if backend, err = openDriver(ctx, q.Kind, q.Value, q.TTL); err != nil {
		return response{}, err
	}
	locks = pawl.New(backend).With(pawl.Options{TTL: q.TTL, Holder: q.Name, Note: "note of " + q.Name})
	return response{}, nil
}

func openDriver(ctx context.Context, kind, url string, ttl time.Duration) (driver.Driver, error) {
	switch kind {
	case "redis":
		return redislock.Open(ctx, url, nil)
	case "redis-prefix":
		return redislock.Open(ctx, url, &redislock.Options{Prefix: "app:"})
	case "redis-fenced":
		return redislock.Open(ctx, url, &redislock.Options{Fenced: true})
	case "redis-plain":
		return openRedisPlain(ctx, url, false)
	case "redis-plain-fenced":
		return openRedisPlain(ctx, url, true)
	case "go-redis":
		o, err := redis.ParseURL(url)
		if err != nil {
			return nil, err
		}
		return goredis.New(redis.NewClient(o), nil), nil
	case "redlock":
		var members []driver.Driver
		for _, u := range strings.Fields(url) {
			m, err := redislock.Open(ctx, u, nil)
			if err != nil {
				return nil, err
			}
			members = append(members, m)
		}
		// Durable, so that servers that have just started may vote.
		return redlock.New(members, &redlock.Options{Durable: true, MaxTTL: 2 * time.Minute}), nil
	case "sql":
		return sqllock.Open(ctx, url, nil)
	case "sql-prefix":
		return sqllock.Open(ctx, url, &sqllock.Options{Prefix: "app:", Table: "app_lock"})
	case "shedlock", "plain-table":
		name, dsn, _ := strings.Cut(url, " ")
		db, err := sql.Open(name, dsn)
		if err != nil {
			return nil, err
		}
		d := newTable(db, dialects[name], kind == "shedlock")
		return d, d.CreateSchema(ctx)
	case "etcd":
		return etcdlock.Open(ctx, url, nil)
	case "zookeeper":
		return zklock.Open(ctx, url, &zklock.Options{SessionTimeout: ttl})
	case "file":
		return openFiles(url)
	}
	if open := laterDrivers[kind]; open != nil {
		return open(ctx, url)
	}
	return nil, fmt.Errorf("unknown driver %q", kind)
}

// laterDrivers are the backends that the files api_COMMIT.go add.
var laterDrivers = map[string]func(ctx context.Context, address string) (driver.Driver, error){}

// tableDriver keeps locks in ShedLock's table or the plain one.
type tableDriver interface {
	driver.Driver
	CreateSchema(context.Context) error
}
