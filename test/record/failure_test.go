package once_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/record"
)

var errSoldOut = errors.New("sold out")

// unreadablePool is a pool whose reads fail once err is set.
type unreadablePool struct {
	sqltx.DB[*sql.Tx]
	err error
}

func (p *unreadablePool) Row(ctx context.Context, query string, args []any, into ...any) error {
	if p.err != nil {
		return p.err
	}
	return p.DB.Row(ctx, query, args, into...)
}

// failsBehindDuplicate checks a function that fails because another call with its key has just done the work.
func (d *database) failsBehindDuplicate(t *testing.T) {
	// call commits a duplicate while its own function runs, and then calls after.
	call := func(t *testing.T, ctx context.Context, locks *pawl.Client, pool sqltx.DB[*sql.Tx], after func()) (order, error) {
		return record.OnceIn(ctx, locks, pool, d.Table, t.Name(), day, func(context.Context, *sql.Tx) (order, error) {
			_, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, t.Name(), day, d.making(t.Name(), "first"))
			if err != nil {
				t.Error(err)
			}
			after()
			return order{}, errSoldOut
		})
	}
	_, locks := clients(t, 1, pawl.Options{})
	for name, locks := range map[string]*pawl.Client{"with a lock": locks[0], "without a lock": nil} {
		t.Run(name, func(t *testing.T) {
			o, err := call(t, t.Context(), locks, sqltx.Std(d.DB), func() {})
			if err != nil || o.Who != "first" {
				t.Errorf("VIOLATION: got %+v, %v for a committed order", o, err)
			}
		})
	}
	t.Run("the context ends", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if o, err := call(t, ctx, nil, sqltx.Std(d.DB), cancel); o.Who != "first" && !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("VIOLATION: got %+v, %v for a committed order", o, err)
		}
	})
	t.Run("the record cannot be read", func(t *testing.T) {
		pool := &unreadablePool{DB: sqltx.Std(d.DB)}
		_, err := call(t, t.Context(), nil, pool, func() { pool.err = errors.New("connection reset") })
		if !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("VIOLATION: got %v for a committed order, want ErrUnknown", err)
		}
	})
	t.Run("no duplicate", func(t *testing.T) {
		_, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, t.Name(), day,
			func(context.Context, *sql.Tx) (order, error) { return order{}, errSoldOut })
		if err != errSoldOut {
			t.Errorf("got %v, want the function's error unchanged", err)
		}
	})
}
