// Package pgxfence is [fence.Do], the claims of [fence.Table], [record.OnceInTx] and [record.OnceFenced] on pgx's own pools and
// transactions.
//
//	err := pgxfence.Do(ctx, pool, locks.Mutex("stock:1001"), func(ctx context.Context, tx pgx.Tx) error {
//		_, err := tx.Exec(ctx, "UPDATE stock SET n = n - 1 WHERE item = 1001")
//		return err
//	})
//
// The documentation of packages [fence] and [record] applies, with one difference: pgx rolls a transaction back when the
// function returns, not as soon as its context ends. Pass that context to every call.
package pgxfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"time"
	"weak"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/record"
)

// Do is [fence.Do] on a pool of pgx. For a table with another name, call [fence.DoIn] with the result of [Pool].
func Do(ctx context.Context, pool *pgxpool.Pool, lock fence.Lock, f func(ctx context.Context, tx pgx.Tx) error) error {
	return fence.DoIn(ctx, Pool(pool), fence.Table{Dialect: fence.PostgreSQL}, lock, f)
}

// The values of the last argument of [fence.Table.ClaimIn].
const exclusive, shared = false, true

// Claim is [fence.Table.Claim] in a transaction of pgx.
func Claim(ctx context.Context, tx pgx.Tx, t fence.Table, resource string, l fence.Lease) error {
	return t.ClaimIn(ctx, connOf(tx), resource, l, exclusive)
}

// ClaimShared is [fence.Table.ClaimShared] in a transaction of pgx.
func ClaimShared(ctx context.Context, tx pgx.Tx, t fence.Table, resource string, l fence.Lease) error {
	return t.ClaimIn(ctx, connOf(tx), resource, l, shared)
}

// connOf adapts a transaction. A nil one stays nil, which [fence.Table.ClaimIn] reports as an error.
func connOf(tx pgx.Tx) sqltx.Conn {
	if tx == nil {
		return nil
	}
	return conn{tx}
}

// OnceInTx is [record.OnceInTx] on a pool of pgx.
func OnceInTx[T any](ctx context.Context, locks *pawl.Client, pool *pgxpool.Pool, t record.Table, key string,
	window time.Duration, fn func(ctx context.Context, tx pgx.Tx) (T, error)) (T, error) {
	return record.OnceIn(ctx, locks, Pool(pool), t, key, window, fn)
}

// OnceFenced is [record.OnceFenced] on a pool of pgx. For other tables, call [record.OnceFencedIn] with the result of [Pool].
func OnceFenced[T any](ctx context.Context, pool *pgxpool.Pool, lock fence.Lock, key string, window time.Duration,
	fn func(ctx context.Context, tx pgx.Tx) (T, error)) (T, error) {
	return record.OnceFencedIn(ctx, Pool(pool), record.Table{}, fence.Table{}, lock, key, window, fn)
}

// Pool adapts a pool of pgx for [fence.DoIn], [record.OnceIn] and [record.OnceFencedIn]. If p is nil, they return
// [pawl.ErrInvalid].
func Pool(p *pgxpool.Pool) sqltx.DB[pgx.Tx] {
	if p == nil {
		return nil
	}
	return pool{conn{p}, p}
}

type conn struct {
	c interface {
		Exec(ctx context.Context, query string, args ...any) (pgconn.CommandTag, error)
		QueryRow(ctx context.Context, query string, args ...any) pgx.Row
	}
}

func (c conn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	tag, err := c.c.Exec(ctx, query, args...)
	return tag.RowsAffected(), translate(err)
}

// translate makes the error of a transaction that has ended match sql.ErrTxDone.
func translate(err error) error {
	if errors.Is(err, pgx.ErrTxClosed) {
		return errors.Join(err, sql.ErrTxDone)
	}
	return err
}

func (c conn) Row(ctx context.Context, query string, args []any, into ...any) error {
	return c.c.QueryRow(ctx, query, args...).Scan(into...) // pgx.ErrNoRows is sql.ErrNoRows
}

type pool struct {
	conn
	p *pgxpool.Pool
}

func (p pool) Pool() any { return weak.Make(p.p) }

func (p pool) AfterPool(f func()) { runtime.AddCleanup(p.p, func(f func()) { f() }, f) }

var levels = map[sql.IsolationLevel]pgx.TxIsoLevel{
	sql.LevelDefault: "", sql.LevelReadUncommitted: pgx.ReadUncommitted, sql.LevelReadCommitted: pgx.ReadCommitted,
	sql.LevelRepeatableRead: pgx.RepeatableRead, sql.LevelSnapshot: pgx.RepeatableRead,
	sql.LevelSerializable: pgx.Serializable,
}

func (p pool) Begin(ctx context.Context, level sql.IsolationLevel) (pgx.Tx, sqltx.Tx, error) {
	iso, ok := levels[level]
	if !ok {
		return nil, nil, fmt.Errorf("pgxfence: PostgreSQL has no isolation level %v: %w", level, pawl.ErrInvalid)
	}
	tx, err := p.p.BeginTx(ctx, pgx.TxOptions{IsoLevel: iso})
	if err != nil {
		return nil, nil, err
	}
	return tx, transaction{conn{tx}, ctx, tx}, nil
}

type transaction struct {
	conn
	ctx context.Context // bounds the commit
	tx  pgx.Tx
}

func (t transaction) Commit() error { return t.tx.Commit(t.ctx) }

func (t transaction) Rollback() error {
	// pgx closes a connection that does not respond in time.
	ctx, stop := context.WithTimeout(context.WithoutCancel(t.ctx), time.Second)
	defer stop()
	return translate(t.tx.Rollback(ctx))
}
