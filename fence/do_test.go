package fence

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// found is a pool in which every table is there. (This module has no database: what Do does is tested in
// test/fence.)
type found struct{ sqltx.DB[*sql.Tx] }

func (found) Row(context.Context, string, []any, ...any) error { return nil }

func TestFailedAcquisitionIsNoUnknownCommit(t *testing.T) {
	for name, c := range map[string]struct {
		fault testkit.Fault
		cause error
	}{
		"silent": {func(ctx context.Context, _ testkit.Call) error { <-ctx.Done(); return ctx.Err() }, context.DeadlineExceeded},
		"closed": {func(context.Context, testkit.Call) error { return io.EOF }, io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks := pawl.New(testkit.WithFault(memlock.New(), c.fault))
				defer locks.Close()
				if _, err := locks.Mutex("a").Lock(t.Context()); !errors.Is(err, pawl.ErrUnknown) {
					t.Errorf("Lock: got %v, want ErrUnknown", err)
				}
				db := found{sqltx.Std(new(sql.DB))}
				err := DoIn(t.Context(), db, Table{Dialect: PostgreSQL}, locks.Mutex("b"),
					func(context.Context, *sql.Tx) error { return errors.New("the function was called") })
				if errors.Is(err, pawl.ErrUnknown) || !errors.Is(err, pawl.ErrUnavailable) || !errors.Is(err, c.cause) {
					t.Errorf("DoIn: got %v, want ErrUnavailable and %v, without ErrUnknown", err, c.cause)
				}
				if lockErr, ok := errors.AsType[*pawl.UnknownError](err); !ok || lockErr.Name != "b" {
					t.Errorf("DoIn: got %v, want the details of the acquisition", err)
				}
			})
		})
	}
}
