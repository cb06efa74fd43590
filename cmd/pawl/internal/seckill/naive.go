package seckill

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/fence"
)

// naiveLock is the common incorrect lock: SET NX with an expiry, and an unconditional DEL.
type naiveLock interface {
	setNX(ctx context.Context, ttl time.Duration) (bool, error)
	del(ctx context.Context) error // without checking the owner
	close()
}

// hasNaive reports whether backends of a scheme have something like SET NX.
func hasNaive(scheme string) bool {
	switch scheme {
	case "file", "sqlite", "redis", "rediss", "valkey", "valkeys", "unix", "redis+unix":
		return true
	}
	return isSQLServer(scheme)
}

// openNaive opens a naiveLock on Redis, or in the shop's database for the SQL and file backends.
func openNaive(raw, key string, db *shopDB) (naiveLock, error) {
	scheme, err := backend.Scheme(raw)
	switch {
	case err != nil:
		return nil, err
	case !hasNaive(scheme):
		return nil, errors.ErrUnsupported
	case isSQLServer(scheme), scheme == "file", scheme == "sqlite":
		return db.naive(key), nil
	}
	return openNaiveRedis(raw, key)
}

func openNaiveRedis(raw, key string) (naiveLock, error) {
	o, err := rueidis.ParseURL(strings.TrimPrefix(raw, "redis+"))
	if err != nil {
		return nil, errors.New("the URL of the backend is not one of Redis") // err may show it
	}
	o.DisableCache = true
	c, err := rueidis.NewClient(o)
	if err != nil {
		return nil, err
	}
	return &naiveRedis{c, key}, nil
}

type naiveRedis struct {
	c   rueidis.Client
	key string
}

func (n *naiveRedis) setNX(ctx context.Context, ttl time.Duration) (bool, error) {
	err := n.c.Do(ctx, n.c.B().Set().Key(n.key).Value("1").Nx().Px(ttl).Build()).Error()
	if rueidis.IsRedisNil(err) {
		return false, nil
	}
	return err == nil, err
}

func (n *naiveRedis) del(ctx context.Context) error {
	return n.c.Do(ctx, n.c.B().Del().Key(n.key).Build()).Error()
}

func (n *naiveRedis) close() { n.c.Close() }

// naiveTable is a naiveLock in a SQL table. A row stands for the key, and an expired row counts as absent.
type naiveTable struct {
	db      *sql.DB
	key     string
	rewrite func(string) string
	put     string
}

const (
	naiveHeld = "SELECT EXISTS (SELECT 1 FROM {}setnx WHERE k = ? AND until > ?)"
	naivePut  = "INSERT INTO {}setnx AS t (k, until) VALUES (?, " +
		"?) ON CONFLICT (k) DO UPDATE SET until = excluded.until WHERE t.until <= ?"
	naiveDel = "DELETE FROM {}setnx WHERE k = ?"

	// naivePutMySQL reports no affected row if it leaves the row unchanged.
	naivePutMySQL = "INSERT INTO {}setnx (k, until) VALUES (?, ?) ON DUPLICATE KEY UPDATE until = IF(until <= ?, " +
		"VALUES(until), until)"
)

// naive returns a naiveLock in the shop's database.
func (d *shopDB) naive(key string) naiveLock {
	n := &naiveTable{db: d.write, key: key, rewrite: d.rewrite, put: naivePut}
	if d.dialect == fence.MySQL {
		n.put = naivePutMySQL
	}
	return n
}

func (n *naiveTable) setNX(ctx context.Context, ttl time.Duration) (bool, error) {
	now := time.Now()
	var held bool
	if err := n.db.QueryRowContext(ctx, n.rewrite(naiveHeld), n.key, now.UnixMicro()).Scan(&held); err != nil || held {
		return false, err
	}
	r, err := n.db.ExecContext(ctx, n.rewrite(n.put), n.key, now.Add(ttl).UnixMicro(), now.UnixMicro())
	if err != nil {
		return false, err
	}
	rows, err := r.RowsAffected()
	return rows > 0, err
}

func (n *naiveTable) del(ctx context.Context) error {
	_, err := n.db.ExecContext(ctx, n.rewrite(naiveDel), n.key)
	return err
}

func (n *naiveTable) close() {} // The shop owns the pool.
