package pgxfence_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
)

func TestNilTransactionIsTheSameErrorAsInFence(t *testing.T) {
	table := fence.Table{Dialect: fence.PostgreSQL}
	lease := guardtest.Shown{Lock: "stock", Hold: "a", Number: 1}
	want := table.Claim(t.Context(), nil, "stock", lease)
	for name, err := range map[string]error{
		"Claim":       pgxfence.Claim(t.Context(), nil, table, "stock", lease),
		"ClaimShared": pgxfence.ClaimShared(t.Context(), nil, table, "stock", lease),
	} {
		if err == nil || err.Error() != want.Error() {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}

func TestNilPoolIsInvalid(t *testing.T) {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	ctx, lock := t.Context(), locks.Mutex("stock")
	records := record.Table{Dialect: fence.PostgreSQL}
	work := func(context.Context, pgx.Tx) error { return nil }
	order := func(context.Context, pgx.Tx) (int, error) { return 1, nil }

	errs := map[string]error{}
	errs["Do"] = pgxfence.Do(ctx, nil, lock, work)
	errs["fence.DoIn"] = fence.DoIn(ctx, pgxfence.Pool(nil), fence.Table{Dialect: fence.PostgreSQL}, lock, work)
	_, errs["OnceInTx"] = pgxfence.OnceInTx(ctx, locks, nil, records, "order", time.Hour, order)
	_, errs["record.OnceIn"] = record.OnceIn(ctx, locks, pgxfence.Pool(nil), records, "order", time.Hour, order)
	for name, err := range errs {
		if !errors.Is(err, pawl.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}
