package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"gorm.io/driver/sqlite"
	"gorm.io/gorm"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/gormfence"
	"github.com/pawl-lock/pawl/memlock"
)

type Stock struct{ ID, N int }

var errSoldOut = errors.New("sold out")

func sell(ctx context.Context, db *gorm.DB, locks *pawl.Client) error {
	// EXAMPLE
}

// main has two buyers for the last phone.
func main() {
	db, err := gorm.Open(sqlite.Open("shop.db"))
	if err == nil {
		err = errors.Join(db.AutoMigrate(&Stock{}), db.Create(&Stock{ID: 1001, N: 1}).Error)
	}
	if err != nil {
		log.Fatal(err)
	}
	locks := pawl.New(memlock.New())
	defer locks.Close()

	for range 2 {
		fmt.Println(sell(context.Background(), db, locks))
	}
}
