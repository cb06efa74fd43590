package clienttest

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// results returns the backend's ResultStore, or the error of a request for it. Only a cut affects those requests.
func (w *link) results() (driver.ResultStore, error) {
	store, ok := w.Store.(driver.ResultStore)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return store, w.err()
}

func (w *link) Result(ctx context.Context, name string) (driver.Result, error) {
	store, err := w.results()
	if err != nil {
		return driver.Result{}, err
	}
	r, err := store.Result(ctx, name)
	w.noteTimeout(ctx)
	return r, err
}

func (w *link) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	store, err := w.results()
	if err != nil {
		return func(yield func(driver.Result, error) bool) { yield(driver.Result{}, err) }
	}
	return store.ListResults(ctx, prefix)
}

func (w *link) DeleteResult(ctx context.Context, r driver.Result) error {
	store, err := w.results()
	if err != nil {
		return err
	}
	return store.DeleteResult(ctx, r)
}

func (w *link) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	store, err := w.results()
	if err != nil {
		return err
	}
	defer w.noteTimeout(ctx)
	return store.PutResult(ctx, name, value, keep)
}

// noteTimeout records whether a request for a result has taken longer than its ctx allowed.
func (w *link) noteTimeout(ctx context.Context) {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		w.resultTimedOut.Store(true)
	}
}
