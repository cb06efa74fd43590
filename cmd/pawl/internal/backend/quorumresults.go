package backend

import (
	"context"
	"iter"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

var _ driver.ResultStore = (*member)(nil)

func (m *member) Result(ctx context.Context, name string) (driver.Result, error) {
	d, err := m.get(ctx)
	if err != nil {
		return driver.Result{}, err
	}
	return d.Result(ctx, name)
}

func (m *member) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	d, err := m.get(ctx)
	if err != nil {
		return func(yield func(driver.Result, error) bool) { yield(driver.Result{}, err) }
	}
	return d.ListResults(ctx, prefix)
}

func (m *member) DeleteResult(ctx context.Context, r driver.Result) error {
	d, err := m.get(ctx)
	if err != nil {
		return err
	}
	return d.DeleteResult(ctx, r)
}

func (m *member) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	d, err := m.get(ctx)
	if err != nil {
		return err
	}
	return d.PutResult(ctx, name, value, keep)
}
