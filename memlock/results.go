package memlock

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

var _ driver.ResultStore = (*Driver)(nil)

// Result returns the stored result of a Once, or driver.ErrNotHeld.
func (d *Driver) Result(ctx context.Context, name string) (driver.Result, error) {
	if err := d.begin(ctx, "Result"); err != nil {
		return driver.Result{}, err
	}
	return d.backend.result(name)
}

func (s *backend) result(name string) (driver.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.names[name]
	if r == nil {
		return driver.Result{}, driver.ErrNotHeld
	}
	return r.Result(s.moment(), name)
}

// ListResults yields the stored results, sorted by name.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return func(yield func(driver.Result, error) bool) {
		if err := d.begin(ctx, "ListResults"); err != nil {
			yield(driver.Result{}, err)
			return
		}
		d.backend.mu.Lock()
		names := slices.Sorted(maps.Keys(d.backend.names))
		d.backend.mu.Unlock()
		for _, name := range names {
			if !strings.HasPrefix(name, prefix) {
				continue
			}
			r, err := d.backend.result(name)
			if err == nil && !yield(r, nil) {
				return
			}
		}
	}
}

// DeleteResult removes exactly r, or returns driver.ErrNotHeld.
func (d *Driver) DeleteResult(ctx context.Context, r driver.Result) error {
	return d.update(ctx, "DeleteResult", r.Name, func(now state.Step, rec *state.Record) error {
		return rec.DeleteResult(now, r.Version)
	})
}

// PutResult stores value as the result of name, unless the stored result is greater.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return d.update(ctx, "PutResult", name, func(now state.Step, r *state.Record) error {
		return r.PutResult(now, name, value, keep)
	})
}
