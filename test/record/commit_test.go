package once_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/record"
)

// lossyPool is a pool whose first commit loses its response. The real commit is left to the test.
type lossyPool struct {
	sqltx.DB[*sql.Tx]
	onCommit func(commit func() error)
	used     bool
}

func (p *lossyPool) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	if p.used {
		return p.DB.Begin(ctx, level)
	}
	p.used = true
	user, tx, err := p.DB.Begin(context.WithoutCancel(ctx), level)
	return user, lossyTx{tx, p}, err
}

type lossyTx struct {
	sqltx.Tx
	pool *lossyPool
}

func (tx lossyTx) Rollback() error { return nil }

func (tx lossyTx) Commit() error {
	tx.pool.onCommit(tx.Tx.Commit)
	return errors.New("connection reset")
}

// unknownCommit checks that a commit without a response is never reported as a plain failure, whatever ends the call.
func (d *database) unknownCommit(t *testing.T) {
	var commit func() error // the commit that is still on its way
	delayed := func() *lossyPool {
		return &lossyPool{DB: sqltx.Std(d.DB), onCommit: func(c func() error) { commit = c }}
	}
	errDuplicate := errors.New("duplicate order")

	// retryFails runs a call whose second run calls during and then fails.
	retryFails := func(t *testing.T, during func()) (order, error) {
		runs := 0
		return record.OnceIn(t.Context(), nil, delayed(), d.Table, t.Name(), day,
			func(ctx context.Context, tx *sql.Tx) (order, error) {
				if runs++; runs == 1 {
					return d.insert(ctx, tx, t.Name(), "first")
				}
				during()
				return order{}, errDuplicate
			})
	}
	t.Run("arrives during the retry", func(t *testing.T) {
		o, err := retryFails(t, func() { commit() })
		if err != nil || o.Who != "first" || d.orders(t, t.Name()) != 1 {
			t.Errorf("VIOLATION: got %+v, %v for a committed order", o, err)
		}
	})
	t.Run("arrives after the call", func(t *testing.T) {
		_, err := retryFails(t, func() {})
		if err := commit(); err != nil {
			t.Fatal(err)
		}
		if !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("VIOLATION: got %v for an order that is committed later, want ErrUnknown", err)
		}
	})
	t.Run("the retry cannot acquire the lock", func(t *testing.T) {
		_, locks := clients(t, 1, pawl.Options{})
		closing := locks[0].With(pawl.Options{OnEvent: func(e pawl.Event) {
			if e.Op == pawl.Released {
				go locks[0].Close()
			}
		}})
		runs := 0
		_, err := record.OnceIn(t.Context(), closing, delayed(), d.Table, t.Name(), day,
			func(ctx context.Context, tx *sql.Tx) (order, error) {
				if runs++; runs > 1 { // it was faster than Close
					<-ctx.Done()
				}
				return d.insert(ctx, tx, t.Name(), "first")
			})
		commit()
		if !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("VIOLATION: got %v for an order that is committed later, want ErrUnknown", err)
		}
	})
	t.Run("the window has ended", func(t *testing.T) {
		pool := &lossyPool{DB: sqltx.Std(d.DB), onCommit: func(commit func() error) {
			commit()
			time.Sleep(10 * time.Millisecond)
		}}
		_, err := record.OnceIn(t.Context(), nil, pool, d.Table, t.Name(), time.Millisecond, d.making(t.Name(), "first"))
		if n := d.orders(t, t.Name()); err != nil || n != 1 {
			t.Errorf("VIOLATION: one call made %d orders and returned %v", n, err)
		}
	})
	t.Run("arrives during the retry after its window", func(t *testing.T) {
		const window = time.Millisecond
		for _, item := range []string{"a new key", "a key with an expired record"} {
			time.Sleep(10 * window)
			pool := &lossyPool{DB: sqltx.Std(d.DB), onCommit: func(c func() error) {
				commit = c
				time.Sleep(10 * window)
			}}
			runs := 0
			_, err := record.OnceIn(t.Context(), nil, pool, d.Table, t.Name(), window,
				func(ctx context.Context, tx *sql.Tx) (order, error) {
					if runs++; runs == 2 {
						commit()
					}
					return d.insert(ctx, tx, item, "first")
				})
			if n := d.orders(t, item); err != nil || n != 1 {
				t.Errorf("VIOLATION: %s: one call made %d orders and returned %v", item, n, err)
			}
		}
	})
}

// commitsItself checks that a function which commits the transaction does not get a plain failure for that work.
func (d *database) commitsItself(t *testing.T) {
	_, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, t.Name(), day,
		func(ctx context.Context, tx *sql.Tx) (order, error) {
			o, err := d.insert(ctx, tx, t.Name(), "first")
			return o, errors.Join(err, tx.Commit())
		})
	if !errors.Is(err, pawl.ErrUnknown) || !errors.Is(err, sqltx.ErrEnded) {
		t.Errorf("VIOLATION: got %v for a committed order, want ErrUnknown and ErrEnded", err)
	}
}
