package gormfence_test

import (
	"context"
	"errors"
	"log"
	"time"

	"gorm.io/gorm"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/gormfence"
)

var (
	ctx   context.Context
	db    *gorm.DB
	locks *pawl.Client
)

type Stock struct{ ID, N int }

type Order struct{ ID, StockID int }

func ExampleDo() {
	// The parameter db hides the outer db, whose statements would not be fenced.
	err := gormfence.Do(ctx, db, locks.Mutex("stock:1001"), func(ctx context.Context, db *gorm.DB) error {
		var stock Stock
		if err := db.First(&stock, 1001).Error; err != nil {
			return err
		}
		if stock.N == 0 {
			return errors.New("sold out")
		}
		return db.Model(&stock).Update("n", stock.N-1).Error
	})
	if err != nil {
		log.Print(err)
	}
}

func ExampleOnceFenced() {
	id, err := gormfence.OnceFenced(ctx, db, locks.Mutex("stock:1001"), "order:request-42", 24*time.Hour,
		func(ctx context.Context, db *gorm.DB) (int, error) {
			order := Order{StockID: 1001}
			err := db.Create(&order).Error
			return order.ID, err
		})
	log.Print(id, err)
}
