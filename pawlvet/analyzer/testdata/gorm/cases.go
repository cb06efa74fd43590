package gorm

import (
	"context"

	"gorm.io/gorm"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/gormfence"
)

type Stock struct{ ID, N int }

type service struct {
	m         *pawl.Mutex
	db, audit *gorm.DB
}

func (s *service) sell(ctx context.Context) error {
	return gormfence.Do(ctx, s.db, s.m, func(ctx context.Context, tx *gorm.DB) error {
		s.db.First(&Stock{})                                 // want `outer-pool`
		s.db.WithContext(ctx).Model(&Stock{}).Update("n", 1) // want `outer-pool`
		gorm.G[Stock](s.db).Where("id = 1").Delete(ctx)      // want `outer-pool`
		s.audit.Create(&Stock{})
		return tx.Where("id IN (?)", s.db.Table("offers").Select("id")).Find(&[]Stock{}).Error
	})
}

func (s *service) passesASession(ctx context.Context) error {
	return gormfence.Do(ctx, s.db.Debug(), s.m, func(ctx context.Context, _ *gorm.DB) error {
		return gorm.G[Stock](s.db).Create(ctx, &Stock{}) // want `outer-pool`
	})
}

func (s *service) passesThePool(ctx context.Context, debit func(*gorm.DB) error, log func(string)) error {
	return gormfence.Do(ctx, s.db, s.m, func(ctx context.Context, _ *gorm.DB) error {
		log(s.db.ToSQL(nil))
		return debit(s.db.WithContext(ctx)) // want `outer-pool`
	})
}

func hidesTheOuterDB(ctx context.Context, db *gorm.DB, m *pawl.Mutex) error {
	return gormfence.Do(ctx, db, m, func(ctx context.Context, db *gorm.DB) error {
		return db.WithContext(ctx).Create(&Stock{}).Error
	})
}
