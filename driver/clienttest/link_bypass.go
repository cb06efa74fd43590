package clienttest

import (
	"context"
	"iter"

	"github.com/pawl-lock/pawl/driver"
)

// isolate is cut for all requests, also those that otherwise bypass the link.
func (w *link) isolate() (reconnect func()) {
	w.isolated.Store(true)
	w.cut()
	return func() {
		w.isolated.Store(false)
		w.heal()
	}
}

// bypass has the optional interfaces on which only link.isolate has an effect. The backend must have the one that is used.
type bypass struct{ w *link }

func (b bypass) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if b.w.isolated.Load() {
		return driver.Record{}, errCut
	}
	return b.w.Store.(driver.Inspector).Inspect(ctx, name)
}

func (b bypass) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	if b.w.isolated.Load() {
		return func(yield func(driver.Record, error) bool) { yield(driver.Record{}, errCut) }
	}
	return b.w.Store.(driver.Inspector).List(ctx, prefix)
}

func (b bypass) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if b.w.isolated.Load() {
		return nil, errCut
	}
	return b.w.Store.(driver.Watcher).Watch(ctx, name)
}

func (b bypass) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	if b.w.isolated.Load() {
		return driver.Grant{}, errCut
	}
	return b.w.Store.(driver.Attacher).Attach(ctx, r)
}
