package orm

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"
	"gorm.io/gorm/schema"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

type gormShop struct {
	db    *sql.DB
	orm   *gorm.DB
	marks fence.Table
}

func (s gormShop) sellInDo(ctx context.Context, lock *pawl.Mutex) error {
	return fence.Do(ctx, s.db, lock, func(ctx context.Context, tx *sql.Tx) error {
		session := s.orm.WithContext(ctx)
		session.Statement.ConnPool = tx
		return s.sell(ctx, session)
	})
}

func (s gormShop) sellInOwnTx(ctx context.Context, lease fence.Lease) error {
	return s.orm.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := s.marks.ClaimIn(ctx, sqltx.StdConn(tx.Statement.ConnPool), lease.Name(), lease, false); err != nil {
			return err
		}
		return s.sell(ctx, tx)
	})
}

func (gormShop) sell(ctx context.Context, tx *gorm.DB) error {
	var item Stock
	if err := tx.First(&item, 1).Error; err != nil {
		return err
	}
	item.N--
	return afterWrite(ctx, tx.Save(&item).Error)
}

func testGORM(t *testing.T, d database) {
	for _, prepare := range []bool{false, true} {
		t.Run(fmt.Sprint("PrepareStmt=", prepare), func(t *testing.T) {
			dialector := postgres.New(postgres.Config{Conn: d.DB})
			if d.marks.Dialect == fence.MySQL {
				dialector = mysql.New(mysql.Config{Conn: d.DB})
			}
			orm, err := gorm.Open(dialector, &gorm.Config{
				PrepareStmt: prepare, Logger: logger.Discard, NamingStrategy: schema.NamingStrategy{SingularTable: true},
			})
			must(t, err)
			d.check(t, gormShop{d.DB, orm, d.marks})
		})
	}
}
