package orm

import (
	"context"
	"database/sql"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"entgo.io/ent/dialect/sql/sqlgraph"
	"entgo.io/ent/schema/field"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// These examples use ent's runtime directly, with the calls that a generated client makes. With such a client, pass
// the driver to ent.NewClient(ent.Driver(drv)). Its Tx has the methods that sqltx.StdConn needs if it is generated with
// the feature sql/execquery.

type entShop struct {
	db      *sql.DB
	dialect string
	marks   fence.Table
}

// entTx is a driver within a transaction. It keeps ent from beginning another one.
type entTx struct{ dialect.Driver }

func (d entTx) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }

func entDriver(dialectName string, tx *sql.Tx) dialect.Driver { // such as dialect.Postgres
	return entTx{entsql.NewDriver(dialectName, entsql.Conn{ExecQuerier: tx})}
}

func (s entShop) sellInDo(ctx context.Context, lock *pawl.Mutex) error {
	return fence.Do(ctx, s.db, lock, func(ctx context.Context, tx *sql.Tx) error {
		return s.sell(ctx, entDriver(s.dialect, tx))
	})
}

func (s entShop) sellInOwnTx(ctx context.Context, lease fence.Lease) error {
	begun, err := entsql.OpenDB(s.dialect, s.db).Tx(ctx)
	if err != nil {
		return err
	}
	defer begun.Rollback()
	tx := begun.(*entsql.Tx)
	if err := s.marks.ClaimIn(ctx, sqltx.StdConn(tx), lease.Name(), lease, false); err != nil {
		return err
	}
	if err := s.sell(ctx, entTx{entsql.NewDriver(s.dialect, tx.Conn)}); err != nil {
		return err
	}
	return tx.Commit()
}

// sell is client.Stock.UpdateOneID(1).AddN(-1).Exec(ctx).
func (entShop) sell(ctx context.Context, drv dialect.Driver) error {
	id := sqlgraph.NewFieldSpec("id", field.TypeInt)
	id.Value = 1
	update := sqlgraph.NewUpdateSpec("stock", []string{"id", "n"}, id)
	update.AddField("n", field.TypeInt, -1)
	return afterWrite(ctx, sqlgraph.UpdateNode(ctx, drv, update))
}

func testEnt(t *testing.T, d database) {
	name := map[fence.Dialect]string{fence.PostgreSQL: dialect.Postgres, fence.MySQL: dialect.MySQL}[d.marks.Dialect]
	d.check(t, entShop{d.DB, name, d.marks})
}
