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
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// Inspect returns the holds of a name in the order of their tokens. That includes a hold that was released and remains
// for its minimum hold; it cannot be released again.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if err := d.begin(ctx, "Inspect"); err != nil {
		return driver.Record{}, err
	}
	return d.backend.inspect(name)
}

// List yields the names in use, sorted.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return driverkit.List(ctx, func() ([]string, error) {
		err := d.begin(ctx, "List")
		d.backend.mu.Lock()
		defer d.backend.mu.Unlock()
		other := func(name string) bool { return !strings.HasPrefix(name, prefix) }
		return slices.DeleteFunc(slices.Sorted(maps.Keys(d.backend.names)), other), err
	}, d.backend.inspect)
}

func (s *backend) inspect(name string) (out driver.Record, err error) {
	err = s.step("", name, func(now state.Step, r *state.Record) error {
		out = s.show(now.Moment, r)
		return nil
	})
	return out, err
}

func (s *backend) show(m state.Moment, r *state.Record) driver.Record {
	out := r.Describe(m, r.Name)
	for i := range out.Holds {
		h := &out.Holds[i]
		h.Value = bytes.Clone(h.Value)
		if a := s.requests[h.ID]; a != nil {
			h.TTL = a.req.TTL
		}
	}
	for i := range out.Line {
		if a := s.requests[out.Line[i].ID]; a != nil {
			out.Line[i].Who, out.Line[i].Since = a.req.Who, a.since
		}
	}
	return out
}

// Watch signals every change of name's holders and waiters. The channel is closed when ctx ends or d is closed.
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	if err := d.begin(ctx, "Watch"); err != nil {
		return nil, err
	}
	s, changes := d.backend, make(chan struct{}, 1)
	s.mu.Lock()
	s.watches[changes] = name
	s.mu.Unlock()
	return d.life.Relay(ctx, changes, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watches, changes)
	})
}

var _ driver.Examiner = (*Driver)(nil)

// Examine is [driver.Examiner].
func (d *Driver) Examine(context.Context, time.Duration) []driver.Finding {
	var l checkup.List
	l.Warn("reach", "use a backend that all processes share",
		"these locks are in the memory of one process, and nobody else sees them")
	return l
}

// incarnation changes when a backend loses its data.
type incarnation struct {
	id    string
	since driver.Instant // 0: infinitely old
}

// Incarnation identifies the period since the last Wipe. A new backend counts as infinitely old.
func (d *Driver) Incarnation(ctx context.Context) (id string, age time.Duration, err error) {
	if err := d.begin(ctx, "Incarnation"); err != nil {
		return "", 0, err
	}
	d.backend.mu.Lock()
	defer d.backend.mu.Unlock()
	if d.backend.incarnation.since == 0 {
		return d.backend.incarnation.id, math.MaxInt64, nil
	}
	return d.backend.incarnation.id, driver.Now().Sub(d.backend.incarnation.since), nil
}

// Wipe deletes all data, as a restart without persistence would: holds, queues, results and tokens. Nobody is notified.
// It also works on a broken or closed driver.
func (d *Driver) Wipe() {
	s := d.backend
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, r := range s.names {
		r.timer.Stop()
		delete(s.names, name)
	}
	s.floor = 0
	s.incarnation = incarnation{rand.Text(), driver.Now()}
}
