package memlock

import (
	"bytes"
	"context"
	"crypto/rand"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/checkup"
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
	out := r.Describe(m, r.Name)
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

var _ driver.Examiner = (*Driver)(nil)

// Examine is driver.Examiner.
func (d *Driver) Examine(context.Context, time.Duration) []driver.Finding {
	var l checkup.List
	l.Warn("reach", "name a store that all processes share",
		"these locks are in the memory of one process, and nobody else sees them")
	return l
}

// life is what changes when a store loses its data.
type life struct {
	id   string
	born driver.Instant // 0: it has always been there
}

// Incarnation names the store's present life. A new store counts as one that has always been there; Wipe begins a new
// life.
func (d *Driver) Incarnation(ctx context.Context) (id string, age time.Duration, err error) {
	if err := d.begin(ctx, "Incarnation"); err != nil {
		return "", 0, err
	}
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	if d.s.life.born == 0 {
		return d.s.life.id, math.MaxInt64, nil
	}
	return d.s.life.id, driver.Now().Sub(d.s.life.born), nil
}

// Wipe makes the store lose all its data, as a server that restarted without persistence: holds, places in line,
// results and tokens are gone, and nobody is told. Unlike the other methods it works on a broken or closed driver too.
func (d *Driver) Wipe() {
	s := d.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, r := range s.names {
		r.timer.Stop()
		delete(s.names, name)
	}
	s.floor = 0
	s.life = life{rand.Text(), driver.Now()}
}
