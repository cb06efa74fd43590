package cmdkit

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// Reader is the driver of the commands that show locks. It creates nothing in the backend, and shows one that pawl has
// never used as empty. It connects on first use, and retries on every call until that succeeds. An
// operator's actions use a second connection, which it opens for the first of them.
type Reader struct {
	g      *Globals
	Target Target
	unused atomic.Bool // a call found no tables or no directory

	life *driverkit.Lifetime // ends with Close

	mu chan struct{} // a mutex that a context can stop waiting for
	d  driver.Driver

	writerMu chan struct{} // likewise
	writer   driver.Driver
}

// NewReader returns a reader of t. It does not connect.
func (g *Globals) NewReader(t Target) *Reader {
	return &Reader{g: g, Target: t, life: driverkit.NewLifetime(context.Background()), mu: make(chan struct{}, 1),
		writerMu: make(chan struct{}, 1)}
}

// Read connects to the chosen backend, for a command that only shows locks.
func (g *Globals) Read(ctx context.Context) (*pawl.Client, *Reader, error) {
	t, err := g.Target()
	if err != nil {
		return nil, nil, err
	}
	r := g.NewReader(t)
	if _, err := r.connect(ctx); r.check(err) != nil {
		return nil, nil, err
	}
	g.WarnQuorum(r.d)
	return pawl.New(r), r, nil
}

// String says which backend was asked.
func (r *Reader) String() string {
	if r.unused.Load() {
		return r.Target.String() + ", which pawl has not used yet"
	}
	return r.Target.String()
}

func (r *Reader) connect(ctx context.Context) (driver.Inspector, error) {
	select {
	case r.mu <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if r.d != nil || r.Target.cluster == nil {
		return r.connectAndUnlock(ctx)
	}

	// A credential plugin may take longer than a poll may, so it goes on for the next request. Close waits for r.mu.
	var in driver.Inspector
	done := make(chan error, 1)
	go func() {
		var err error
		in, err = r.connectAndUnlock(r.life)
		done <- err
	}()
	select {
	case err := <-done:
		return in, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// connectAndUnlock opens the backend unless it is open, and then unlocks r.mu.
func (r *Reader) connectAndUnlock(ctx context.Context) (driver.Inspector, error) {
	defer func() { <-r.mu }()
	if r.d == nil {
		var err error
		r.d, err = r.g.Open(ctx, r.Target, backend.OpenExisting)
		if err != nil {
			return nil, err
		}
	}
	in, ok := r.d.(driver.Inspector)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return in, nil
}

// check returns err as the web UI and pawl top show it, or nil if it only says that the backend is unused.
func (r *Reader) check(err error) error {
	if backend.Unused(err) {
		r.unused.Store(true)
		return nil
	}
	return console.RewordError(err)
}

func (r *Reader) Inspect(ctx context.Context, name string) (driver.Record, error) {
	in, err := r.connect(ctx)
	if err == nil {
		var record driver.Record
		record, err = in.Inspect(ctx, name)
		if err == nil {
			r.allowName(name, record)
			return record, nil
		}
	}
	return driver.Record{Name: name}, r.check(err)
}

func (r *Reader) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		in, err := r.connect(ctx)
		if err == nil {
			var record driver.Record
			for record, err = range in.List(ctx, prefix) {
				if err != nil {
					break
				}
				r.allowName(record.Name, record)
				if !yield(record, nil) {
					break
				}
			}
		}
		if err := r.check(err); err != nil {
			yield(driver.Record{}, err)
		}
	}
}

// allowName calls Globals.AllowName if a name is in use. A free name may be anything that the user has typed.
func (r *Reader) allowName(name string, record driver.Record) {
	if len(record.Holds) > 0 || record.Waiters > 0 {
		r.g.AllowName(name)
	}
}

// connectWriter returns the driver for writes.
func (r *Reader) connectWriter(ctx context.Context) (driver.Driver, error) {
	select {
	case r.writerMu <- struct{}{}:
		defer func() { <-r.writerMu }()
	case <-ctx.Done():
		return nil, outcome.NotApplied(context.Cause(ctx))
	}
	if r.writer == nil {
		d, err := r.g.Open(ctx, r.Target, backend.Open)
		if err != nil {
			return nil, outcome.NotApplied(err)
		}
		r.writer = d
	}
	return r.writer, nil
}

// Enter serves the mutex under which an action notifies the nodes of a job.
func (r *Reader) Enter(ctx context.Context, request driver.Request) (driver.Place, error) {
	d, err := r.connectWriter(ctx)
	if err != nil {
		return nil, err
	}
	return d.Enter(ctx, request)
}

func (r *Reader) Renew(ctx context.Context, holds []driver.Hold) []error {
	d, err := r.connectWriter(ctx)
	if err != nil {
		return slices.Repeat([]error{err}, len(holds))
	}
	return d.Renew(ctx, holds)
}

// Release also force-releases the hold of another process.
func (r *Reader) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	d, err := r.connectWriter(ctx)
	if err != nil {
		return err
	}
	return d.Release(ctx, h, end)
}

func (r *Reader) Close() (err error) {
	r.life.End()
	r.mu <- struct{}{}
	r.writerMu <- struct{}{}
	defer func() { <-r.mu; <-r.writerMu }()
	for _, d := range []driver.Driver{r.d, r.writer} {
		if d != nil {
			err = errors.Join(err, d.Close())
		}
	}
	return err
}
