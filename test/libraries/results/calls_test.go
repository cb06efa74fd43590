package results

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
)

// This file has the three things that can become of a result, each for Once and for OnceInTx.

// shop is an application with one key.
type shop struct {
	*testing.T
	locks *pawl.Client
	db    *sql.DB
	runs  int
}

var records = record.Table{Dialect: fence.SQLite}

func newShop(t *testing.T) *shop {
	t.Helper()
	locks := pawl.New(memlock.New())
	t.Cleanup(func() { locks.Close() })
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db")+"?_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })

	create, err := records.CreateTable()
	if err == nil {
		_, err = db.Exec(create + "; CREATE TABLE orders (id INTEGER PRIMARY KEY)")
	}
	if err != nil {
		t.Fatal(err)
	}
	return &shop{T: t, locks: locks.With(pawl.Options{Logger: slog.New(slog.DiscardHandler)}), db: db}
}

func once[T any](s *shop, result T) (T, error) {
	return pawl.Once(s.Context(), s.locks, "once", time.Hour, func(context.Context) (T, error) {
		s.runs++
		return result, nil
	})
}

const insertOrder = "INSERT INTO orders DEFAULT VALUES"

func onceInTx[T any](s *shop, result T) (T, error) {
	return record.OnceInTx(s.Context(), s.locks, s.db, records, "tx", time.Hour, func(ctx context.Context, tx *sql.Tx) (T, error) {
		s.runs++
		_, err := tx.ExecContext(ctx, insertOrder)
		return result, err
	})
}

func (s *shop) wantOrders(want int) {
	s.Helper()
	var got int
	if err := s.db.QueryRow("SELECT count(*) FROM orders").Scan(&got); err != nil {
		s.Fatal(err)
	}
	if got != want {
		s.Errorf("VIOLATION: %d orders, want %d", got, want)
	}
}

func (s *shop) wantRuns(want int) {
	s.Helper()
	if s.runs != want {
		s.Errorf("VIOLATION: %d runs, want %d", s.runs, want)
	}
}

func (s *shop) wantError(err, want error, cause string) {
	s.Helper()
	if err == nil {
		s.Errorf("VIOLATION: no error about %s", cause)
		return
	}
	isRecorded := errors.Is(err, pawl.ErrNoResult)
	if !errors.Is(err, want) || isRecorded != (want == pawl.ErrNoResult) || !strings.Contains(err.Error(), cause) {
		s.Errorf("got %q, want %q and %s", err, want, cause)
	}
}

// wantReplayed checks that the first call and a retry get the result.
func wantReplayed[T any](t *testing.T, result T, equal func(a, b T) bool) {
	t.Helper()
	s := newShop(t)
	for i, call := range []func(*shop, T) (T, error){once[T], once[T], onceInTx[T], onceInTx[T]} {
		got, err := call(s, result)
		if err != nil {
			t.Errorf("call %d with a %T: %v", i, result, err)
		} else if !equal(got, result) {
			t.Errorf("VIOLATION: call %d got %v, want %v", i, got, result)
		}
	}
	s.wantRuns(2)
	s.wantOrders(1)
}

// wantRefused checks that no work is done.
func wantRefused[T any](t *testing.T, result T, cause string) {
	t.Helper()
	s := newShop(t)
	for _, call := range []func(*shop, T) (T, error){once[T], onceInTx[T]} {
		_, err := call(s, result)
		s.wantError(err, pawl.ErrInvalid, cause)
	}
	s.wantRuns(0)
}

// wantTold checks that Once returns the result with an error and records the run, and that OnceInTx rolls back.
func wantTold[T comparable](t *testing.T, result T, cause string) {
	t.Helper()
	s := newShop(t)
	got, err := once(s, result)
	s.wantError(err, pawl.ErrNoResult, cause)
	if got != result {
		t.Errorf("the first caller got %v, want %v", got, result)
	}
	_, err = once(s, result)
	s.wantError(err, pawl.ErrNoResult, "JSON cannot keep it")
	s.wantRuns(1)

	_, err = onceInTx(s, result)
	s.wantError(err, pawl.ErrInvalid, cause)
	s.wantOrders(0)
}
