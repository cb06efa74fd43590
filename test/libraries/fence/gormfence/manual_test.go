package gormfence

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"gorm.io/driver/sqlite"
	"gorm.io/gorm"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/gormfence"
	"github.com/pawl-lock/pawl/memlock"
)

// The code in this file is shown in docs/reference/fencing.md and docs/guides/testing.md.

var errSoldOut = errors.New("sold out")

func sell(ctx context.Context, db *gorm.DB, locks *pawl.Client) error {
	return gormfence.Do(ctx, db, locks.Mutex("stock:1001"), func(ctx context.Context, db *gorm.DB) error {
		var stock Stock
		if err := db.First(&stock, 1001).Error; err != nil {
			return err
		}
		if stock.N == 0 {
			return errSoldOut
		}
		return db.Model(&stock).Update("n", stock.N-1).Error
	})
}

func buyHandler(db *gorm.DB, locks *pawl.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch err := sell(r.Context(), db, locks); {
		case errors.Is(err, errSoldOut):
			w.WriteHeader(http.StatusGone)
		case err != nil:
			w.WriteHeader(http.StatusInternalServerError)
		}
	}
}

func TestLastPhone(t *testing.T) {
	file := filepath.Join(t.TempDir(), "shop.db")
	db, err := gorm.Open(sqlite.Open(file + "?_txlock=immediate")) // gorm.io/driver/sqlite
	if err != nil {
		t.Fatal(err)
	}
	pool, _ := db.DB()
	defer pool.Close()
	if err := errors.Join(db.AutoMigrate(&Stock{}), db.Create(&Stock{ID: 1001, N: 1}).Error); err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(memlock.New())
	defer locks.Close()

	for _, want := range []int{http.StatusOK, http.StatusGone} {
		w := httptest.NewRecorder()
		buyHandler(db, locks)(w, httptest.NewRequest("POST", "/buy", nil))
		if w.Code != want {
			t.Errorf("status %d, want %d", w.Code, want)
		}
	}
}
