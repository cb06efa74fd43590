package pawl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// remember is how long a tick stays recorded at least, which bounds by how much the nodes' clocks may differ.
const remember = time.Hour

// Turn is this node's run of a job for one tick, from Schedule.Try to End.
type Turn struct {
	at        time.Time
	tick, job *Lease
	keep      time.Duration
}

// Try takes a tick for this node without waiting, for callers that have a clockwork of their own. An error that matches
// ErrHeld says that another node runs it or has run it, or that an earlier run of the job is under way: then nothing is
// to be done. Any other error says that the store did not decide. ctx bounds the call. Who got the tick must call End.
func (s *Schedule) Try(ctx context.Context, tick time.Time) (*Turn, error) {
	if s.plan == nil {
		return nil, invalid("schedule %q: it has no plan", s.name)
	}
	t, err := s.begin(ctx, tick, true)
	if errors.Is(err, driver.ErrDone) {
		return nil, fmt.Errorf("pawl: %q: the tick %s was run by another node: %w", s.name,
			tick.UTC().Format(time.RFC3339), ErrHeld)
	}
	return t, err
}

// begin takes the tick, and then the job itself, so that runs never overlap.
func (s *Schedule) begin(ctx context.Context, tick time.Time, try bool) (*Turn, error) {
	t := &Turn{at: tick, keep: remember}
	if next := s.plan.Next(tick); !next.IsZero() {
		t.keep = max(t.keep, 2*next.Sub(tick)).Truncate(time.Millisecond)
	}
	var err error
	if t.tick, err = s.claim(ctx, tick, try); err != nil {
		return nil, err
	}
	if t.job, err = s.c.Mutex(s.name).acquire(t.tick.Context(ctx), try); err != nil {
		t.tick.abort()
		return nil, err
	}
	return t, nil
}

// claim takes the tick alone. MaxHold bounds the run and not the hold of its tick: the tick has been run then, and
// would be no better run once more.
func (s *Schedule) claim(ctx context.Context, tick time.Time, try bool) (*Lease, error) {
	name := s.name + "@" + tick.UTC().Format(time.RFC3339Nano)
	t := &target{c: s.c.With(Options{MaxHold: math.MaxInt64 / 2}), kind: driver.Once, name: name, permits: 1}
	return t.withEvents(ctx, func(ctx context.Context) (*Lease, error) {
		l, err := t.obtain(ctx, try)
		if !errors.Is(err, errors.ErrUnsupported) {
			return l, err
		}
		// This store cannot record that something was done, but it can keep a mutex taken. Whether its holder has done
		// the work nobody can tell, so a tick whose node dies is lost.
		t.kind = driver.Exclusive
		l, err = t.obtain(ctx, true)
		switch {
		case errors.Is(err, ErrHeld):
			err = driver.ErrDone
		case err == nil:
			l.unordered = true
		}
		return l, err
	})
}

// Context is parent, ending when the tick or the job is lost, and at End. Tick finds the tick in it.
func (t *Turn) Context(parent context.Context) context.Context {
	return context.WithValue(t.job.Context(t.tick.Context(parent)), tickKey{}, t.at)
}

// End ends the run. If the job ran, the tick stays taken, for an hour at least; else another node may run it. ErrLost
// if the locks were lost meanwhile, so that another run may have overlapped.
func (t *Turn) End(ran bool) error {
	if !ran {
		return join(t.job.abort(), t.tick.abort())
	}
	return join(t.job.Unlock(), t.tick.end(byAbort, &record{keep: t.keep}))
}

type tickKey struct{}

// Tick returns the tick that ctx's function runs for, as Schedule.Run passes it, or the zero time elsewhere. A tick may
// be run late: a job that works on a period of time (a report of the last hour) must go by it and not by the clock.
func Tick(ctx context.Context) time.Time {
	tick, _ := ctx.Value(tickKey{}).(time.Time)
	return tick
}
