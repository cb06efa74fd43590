package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// This file has the floor, the least that a durable lock costs a SQL server: one flushed write of a small row, and one
// write to release it. Its waiters queue in the memory of this process, so it is a limit and no usable lock.

const (
	floorLock = "limit: floor"

	// notifyingFloor also sends one notification with each release, and each of its clients listens. PostgreSQL wakes
	// all listening sessions for any notification.
	notifyingFloor = "limit: floor with NOTIFY"
)

const floorTable = "CREATE TABLE IF NOT EXISTS bench_floor (name varchar(200) PRIMARY KEY, owner bigint, until bigint)"

// floor is one client. Each of its statements changes a row only if it succeeds.
type floor struct {
	acquire string // takes the name, the owner and the expiry
	release string // takes the name and the owner
	exec    func(ctx context.Context, statement string, args ...any) (changed int64, err error)
	close   func() error
}

func openFloor(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	db, isMySQL, err := openDB(url)
	if err != nil {
		return nil, err
	}
	if !isMySQL {
		db.Close()
		f, err := postgresFloor(ctx, url)
		if err != nil {
			return nil, err
		}
		return f.session(ctx, c)
	}
	db.SetMaxOpenConns(fleetConnections)
	db.SetMaxIdleConns(fleetConnections)
	return floor{
		acquire: "INSERT INTO bench_floor VALUES (?, ?, ?) ON DUPLICATE KEY UPDATE " +
			"until = IF(owner = 0, VALUES(until), until), owner = IF(owner = 0, VALUES(owner), owner)",
		release: "UPDATE bench_floor SET owner = 0 WHERE name = ? AND owner = ?",
		exec: func(ctx context.Context, statement string, args ...any) (int64, error) {
			result, err := db.ExecContext(ctx, statement, args...)
			if err != nil {
				return 0, err
			}
			return result.RowsAffected()
		},
		close: db.Close,
	}.session(ctx, c)
}

func postgresFloor(ctx context.Context, url string) (floor, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return floor{}, err
	}
	config.MaxConns = fleetConnections
	pool, err := pgxpool.NewWithConfig(ctx, config)
	return floor{
		acquire: "INSERT INTO bench_floor VALUES ($1, $2, $3) ON CONFLICT DO NOTHING",
		release: "DELETE FROM bench_floor WHERE name = $1 AND owner = $2 " +
			"AND set_config('synchronous_commit', 'off', true) <> ''",
		exec: func(ctx context.Context, statement string, args ...any) (int64, error) {
			tag, err := pool.Exec(ctx, statement, args...)
			return tag.RowsAffected(), err
		},
		close: func() error {
			pool.Close()
			return nil
		},
	}, err
}

func openNotifyingFloor(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	listener, err := pgx.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	f, err := postgresFloor(ctx, url)
	if err != nil {
		return nil, errors.Join(err, listener.Close(ctx))
	}
	f.release += " RETURNING pg_notify('next_waiter', '')"
	closePool := f.close
	f.close = func() error { return errors.Join(closePool(), listener.Close(context.Background())) }
	if _, err := listener.Exec(ctx, "LISTEN other_waiter"); err != nil { // So the connection need not be read.
		return nil, errors.Join(err, f.close())
	}
	return f.session(ctx, c)
}

// session creates the table. After an error it closes f.
func (f floor) session(ctx context.Context, c bench.Case) (*bench.Session, error) {
	if _, err := f.exec(ctx, floorTable); err != nil {
		return nil, errors.Join(err, f.close())
	}
	if c.Name == tryCase {
		return &bench.Session{Lock: f.tryLock, Close: f.close}, nil
	}
	return &bench.Session{Lock: f.lock, Close: f.close}, nil
}

func (f floor) tryLock(ctx context.Context, name string) (bench.Unlocker, error) {
	owner := 1 + rand.Int64N(1<<62)
	changed, err := f.exec(ctx, f.acquire, name, owner, time.Now().Add(ttl).UnixMicro())
	if err != nil {
		return nil, err
	}
	if changed == 0 {
		return nil, pawl.ErrHeld
	}
	return unlock(func(ctx context.Context) error {
		changed, err := f.exec(ctx, f.release, name, owner)
		if err == nil && changed == 0 {
			return errNotOwner
		}
		return err
	}), nil
}

// floorQueues has a channel for each name, which is full while a caller holds or acquires the name.
var floorQueues sync.Map

func (f floor) lock(ctx context.Context, name string) (bench.Unlocker, error) {
	entry, _ := floorQueues.LoadOrStore(name, make(chan struct{}, 1))
	queue := entry.(chan struct{})
	select {
	case queue <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	l, err := f.tryLock(ctx, name)
	if err != nil {
		<-queue
		return nil, err
	}
	return unlock(func(context.Context) error {
		defer func() { <-queue }()
		return l.Unlock()
	}), nil
}
