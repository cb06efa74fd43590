package cmdkit

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

var _ driver.ResultStore = (*Reader)(nil)

// results connects to the backend's stored results, which include the history of jobs.
func (r *Reader) results(ctx context.Context) (driver.ResultStore, error) {
	in, err := r.connect(ctx)
	if err != nil {
		return nil, err
	}
	store, ok := in.(driver.ResultStore)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return store, nil
}

func (r *Reader) Result(ctx context.Context, name string) (result driver.Result, err error) {
	store, err := r.results(ctx)
	if err == nil {
		result, err = store.Result(ctx, name)
	}
	if err == nil {
		r.g.AllowName(name)
	} else if r.check(err) == nil {
		return driver.Result{}, driver.ErrNotHeld
	}
	return result, r.check(err)
}

func (r *Reader) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return func(yield func(driver.Result, error) bool) {
		store, err := r.results(ctx)
		if err == nil {
			var result driver.Result
			for result, err = range store.ListResults(ctx, prefix) {
				if err != nil {
					break
				}
				r.g.AllowName(result.Name)
				if !yield(result, nil) {
					break
				}
			}
		}
		if err := r.check(err); err != nil {
			yield(driver.Result{}, err)
		}
	}
}

func (r *Reader) DeleteResult(ctx context.Context, result driver.Result) error {
	return r.write(ctx, func(store driver.ResultStore) error { return store.DeleteResult(ctx, result) })
}

func (r *Reader) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return r.write(ctx, func(store driver.ResultStore) error { return store.PutResult(ctx, name, value, keep) })
}

func (r *Reader) write(ctx context.Context, change func(driver.ResultStore) error) error {
	d, err := r.connectWriter(ctx)
	if err != nil {
		return err
	}
	store, ok := d.(driver.ResultStore)
	if !ok {
		return errors.ErrUnsupported
	}
	return change(store)
}
