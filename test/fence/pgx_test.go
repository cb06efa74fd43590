package fence_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
)

// pgxClaim is pgxfence.Claim or pgxfence.ClaimShared.
type pgxClaim func(context.Context, pgx.Tx, fence.Table, string, fence.Lease) error

// pgxItem is an item that is claimed in transactions of pgx.
type pgxItem struct {
	pool     *pgxpool.Pool
	table    fence.Table
	resource string
}

// claimed runs f after a claim in a transaction of its own.
func (i pgxItem) claimed(ctx context.Context, claim pgxClaim, l fence.Lease, f func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, i.pool, func(tx pgx.Tx) error {
		if err := claim(ctx, tx, i.table, i.resource, l); err != nil {
			return err
		}
		return f(tx)
	})
}

func (i pgxItem) read(ctx context.Context, claim pgxClaim, l fence.Lease) (n int, err error) {
	err = i.claimed(ctx, claim, l, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, "SELECT COALESCE(MAX(n), 0) FROM stock WHERE item = $1", i.resource).Scan(&n)
	})
	return n, err
}

func (i pgxItem) Read(ctx context.Context, l fence.Lease) (int, error) {
	return i.read(ctx, pgxfence.Claim, l)
}

func (i pgxItem) ReadShared(ctx context.Context, l fence.Lease) (int, error) {
	return i.read(ctx, pgxfence.ClaimShared, l)
}

func (i pgxItem) Write(ctx context.Context, l fence.Lease, n int) error {
	return i.claimed(ctx, pgxfence.Claim, l, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "INSERT INTO stock VALUES ($1, $2) ON CONFLICT (item) DO UPDATE SET n = $2", i.resource, n)
		return err
	})
}

// pgxClaims tests pgxfence.Claim and pgxfence.ClaimShared.
func (d *database) pgxClaims(t *testing.T) {
	pool, err := pgxpool.New(t.Context(), d.server.DSN)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	guardtest.Run(t, func(resource string) guardtest.Register { return pgxItem{pool, d.Table, "pgx:" + resource} })

	for name, claim := range map[string]pgxClaim{"Claim": pgxfence.Claim, "ClaimShared": pgxfence.ClaimShared} {
		t.Run(name+" fences database/sql once it is committed", func(t *testing.T) {
			ctx := t.Context()
			newer, older := pgxItem{pool, d.Table, t.Name()}, item{database: d, resource: t.Name()}
			rollBack := errors.New("roll back")
			wantIs(t, newer.claimed(ctx, claim, hold("newer", 2), func(pgx.Tx) error { return rollBack }), rollBack)
			if err := older.Write(ctx, hold("older", 1), 5); err != nil {
				t.Fatalf("after a claim that was rolled back: %v", err)
			}
			if _, err := newer.read(ctx, claim, hold("newer", 2)); err != nil {
				t.Fatal(err)
			}
			if err := older.Write(ctx, hold("older", 1), 6); !errors.Is(err, fence.ErrStale) {
				t.Errorf("%sthe write of an older hold returned %v", testkit.ViolationIf(err == nil), err)
			}
		})
	}
}
