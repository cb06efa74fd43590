package orm

import (
	"context"
	"database/sql"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/test/libraries/fence/orm/internal/queries"
)

type sqlcShop struct {
	db      *sql.DB
	queries *queries.Queries
	marks   fence.Table
}

func (s sqlcShop) sellInDo(ctx context.Context, lock *pawl.Mutex) error {
	db, queries, sell := s.db, s.queries, s.sell
	return fence.Do(ctx, db, lock, func(ctx context.Context, tx *sql.Tx) error {
		return sell(ctx, queries.WithTx(tx))
	})
}

func (s sqlcShop) sellInOwnTx(ctx context.Context, lease fence.Lease) error {
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := s.marks.Claim(ctx, tx, lease.Name(), lease); err != nil {
		return err
	}
	if err := s.sell(ctx, s.queries.WithTx(tx)); err != nil {
		return err
	}
	return tx.Commit()
}

func (sqlcShop) sell(ctx context.Context, q *queries.Queries) error {
	n, err := q.Left(ctx, 1)
	if err != nil {
		return err
	}
	return afterWrite(ctx, q.SetLeft(ctx, queries.SetLeftParams{ID: 1, N: n - 1}))
}

func testSqlc(t *testing.T, d database) { d.check(t, sqlcShop{d.DB, queries.New(d.DB), d.marks}) }
