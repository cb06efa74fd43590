package once_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
)

func TestResultWithAnUnexportedFieldWarnsOnce(t *testing.T) {
	t.Parallel()
	d := openSQLite(t, "immediate")
	var log strings.Builder
	locks := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	field := reflect.StructField{PkgPath: "shop", Type: reflect.TypeFor[int]()}
	field.Name = "cents" + rand.Text() // a new type in each run of the test
	result := reflect.Zero(reflect.StructOf([]reflect.StructField{field})).Interface()
	for _, key := range []string{"a", "b", "a"} {
		_, err := record.OnceInTx(t.Context(), locks, d.DB, d.Table, key, day, func(ctx context.Context, tx *sql.Tx) (any, error) {
			_, err := d.insert(ctx, tx, "item", key)
			return result, err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	locks.Close()
	if n := d.orders(t, "item"); n != 2 {
		t.Errorf("VIOLATION: %d orders for two keys", n)
	}
	if got := log.String(); strings.Count(got, "level=WARN") != 1 || !strings.Contains(got, field.Name) {
		t.Errorf("want one warning about %s, got:\n%s", field.Name, got)
	}
}

func TestResultOfWhichJSONKeepsNothingIsRefused(t *testing.T) {
	t.Parallel()
	type receipt struct{ cents int }
	d := openSQLite(t, "immediate")
	charge := func(context.Context, *sql.Tx) (*receipt, error) {
		t.Error("VIOLATION: the function ran, and later callers will get an empty result")
		return &receipt{1}, nil
	}
	if _, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, "k", day, charge); !errors.Is(err, pawl.ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}

	// A run that is recorded with such a type still counts.
	_, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, "k", day, func(context.Context, *sql.Tx) (struct{}, error) {
		return struct{}{}, nil
	})
	if _, again := record.OnceInTx(t.Context(), nil, d.DB, d.Table, "k", day, charge); err != nil || again != nil {
		t.Errorf("the first run: %v; the next call: %v", err, again)
	}
}

func TestLargeIDInAnInterfaceIsReplayedExactly(t *testing.T) {
	t.Parallel()
	const id = int64(1<<62 + 1)
	d := openSQLite(t, "immediate")
	for range 2 {
		v, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, "k", day, func(context.Context, *sql.Tx) (any, error) { return id, nil })
		if err != nil || v != id {
			t.Errorf("VIOLATION: got %v, %v, want %v", v, err, id)
		}
	}
}
