package once_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/record"
)

// commitsAndFails checks that a function's error does not hide that it has committed work.
func (d *database) commitsAndFails(t *testing.T) {
	_, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, t.Name(), day,
		func(ctx context.Context, tx *sql.Tx) (order, error) {
			o, err := d.insert(ctx, tx, t.Name(), "first")
			switch {
			case err != nil:
			case d.Dialect == fence.MySQL:
				_, err = tx.ExecContext(ctx, "CREATE TABLE scratch (n INT)")
			default:
				err = tx.Commit()
			}
			return o, errors.Join(err, errSoldOut)
		})
	if d.orders(t, t.Name()) != 1 {
		t.Fatalf("the order was not committed: %v", err)
	}
	if !errors.Is(err, pawl.ErrUnknown) || !errors.Is(err, errSoldOut) {
		t.Errorf("VIOLATION: got %v for a committed order, want ErrUnknown and the function's error", err)
	}
}
