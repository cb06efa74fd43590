package orm

import (
	"context"
	"database/sql"
	"testing"

	"github.com/jmoiron/sqlx"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

type sqlxShop struct {
	db    *sqlx.DB
	marks fence.Table
}

func (s sqlxShop) sellInDo(ctx context.Context, lock *pawl.Mutex) error {
	db, sell := s.db, s.sell
	pool := sqltx.Wrap(db.DB, db.BeginTxx, func(tx *sqlx.Tx) *sql.Tx { return tx.Tx })
	return fence.DoIn(ctx, pool, fence.Table{}, lock, sell) // sell gets a *sqlx.Tx
}

func (s sqlxShop) sellInOwnTx(ctx context.Context, lease fence.Lease) error {
	tx, err := s.db.BeginTxx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := s.marks.Claim(ctx, tx.Tx, lease.Name(), lease); err != nil {
		return err
	}
	if err := s.sell(ctx, tx); err != nil {
		return err
	}
	return tx.Commit()
}

func (sqlxShop) sell(ctx context.Context, tx *sqlx.Tx) error {
	var item Stock
	if err := tx.GetContext(ctx, &item, "SELECT id, n FROM stock WHERE id = 1"); err != nil {
		return err
	}
	item.N--
	_, err := tx.NamedExecContext(ctx, "UPDATE stock SET n = :n WHERE id = :id", item)
	return afterWrite(ctx, err)
}

func testSqlx(t *testing.T, d database) { d.check(t, sqlxShop{sqlx.NewDb(d.DB, d.driver), d.marks}) }
