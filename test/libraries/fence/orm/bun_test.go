package orm

import (
	"context"
	"database/sql"
	"testing"

	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

type bunStock struct {
	bun.BaseModel `bun:"table:stock"`
	ID            int `bun:",pk"`
	N             int
}

type bunShop struct {
	db    *bun.DB
	marks fence.Table
}

func (s bunShop) sellInDo(ctx context.Context, lock *pawl.Mutex) error {
	db, sell := s.db, s.sell
	pool := sqltx.Wrap(db.DB, db.BeginTx, func(tx bun.Tx) *sql.Tx { return tx.Tx })
	return fence.DoIn(ctx, pool, fence.Table{}, lock, sell) // sell gets a bun.Tx
}

func (s bunShop) sellInOwnTx(ctx context.Context, lease fence.Lease) error {
	return s.db.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
		if err := s.marks.Claim(ctx, tx.Tx, lease.Name(), lease); err != nil {
			return err
		}
		return s.sell(ctx, tx)
	})
}

func (bunShop) sell(ctx context.Context, tx bun.Tx) error {
	item := bunStock{ID: 1}
	if err := tx.NewSelect().Model(&item).WherePK().Scan(ctx); err != nil {
		return err
	}
	item.N--
	_, err := tx.NewUpdate().Model(&item).WherePK().Exec(ctx)
	return afterWrite(ctx, err)
}

func testBun(t *testing.T, d database) {
	d.check(t, bunShop{bun.NewDB(d.DB, pgdialect.New()), d.marks})
}
