package memlock

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/internal/task"
)

// Inspect shows the holds of a name in the order of their tokens. A hold that was released and keeps its name taken is
// shown too; nobody can release it.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if err := d.begin(ctx, "Inspect"); err != nil {
		return driver.Record{}, err
	}
	return d.s.inspect(name)
}

// List yields the names in use, sorted.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return task.List(func() ([]string, error) {
		err := d.begin(ctx, "List")
		d.s.mu.Lock()
		defer d.s.mu.Unlock()
		other := func(name string) bool { return !strings.HasPrefix(name, prefix) }
		return slices.DeleteFunc(slices.Sorted(maps.Keys(d.s.names)), other), err
	}, d.s.inspect)
}

func (s *store) inspect(name string) (out driver.Record, err error) {
	err = s.step("", name, func(now state.Step, r *state.Record) error {
		out = s.show(now.Moment, r)
		return nil
	})
	return out, err
}

func (s *store) show(m state.Moment, r *state.Record) driver.Record {
	out := r.Shown(m, r.Name)
	for i := range out.Holds {
		h := &out.Holds[i]
		h.Value = bytes.Clone(h.Value)
		if a := s.requests[h.ID]; a != nil {
			h.TTL = a.r.TTL
		}
	}
	for i := range out.Line {
		if a := s.requests[out.Line[i].ID]; a != nil {
			out.Line[i].Who, out.Line[i].Since = a.r.Who, a.since
		}
	}
	return out
}

// Watch ticks at every change of who holds name and who waits for it. The channel is closed when ctx ends or d is
// closed.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if err := d.begin(ctx, "Watch"); err != nil {
		return nil, err
	}
	s, news := d.s, make(chan struct{}, 1)
	s.mu.Lock()
	s.watches[news] = name
	s.mu.Unlock()
	return d.life.Relay(ctx, news, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watches, news)
	})
}
