package redlock_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redlock"
)

// relay is a process's connection to a member. Unlike a wire it has a fault for each method, and it does not report
// Lost, as a Redis member does not when a key is deleted.
type relay struct {
	testkit.Faulty
	member

	mu     sync.Mutex
	faults map[string]testkit.Fault // by method
	end    driver.End               // of the last Release
}

// relayed returns another process's driver over the backends, and its relays.
func (q quorum) relayed(t *testing.T) (*redlock.Driver, []*relay) {
	var rs []*relay
	var members []driver.Driver
	for _, s := range q {
		r := &relay{member: member{s.Share()}, faults: map[string]testkit.Fault{}}
		r.Faulty = testkit.WithFault(r.Driver, r.handle)
		rs = append(rs, r)
		members = append(members, r)
	}
	return over(t, members...), rs
}

func over(t *testing.T, members ...driver.Driver) *redlock.Driver {
	d := redlock.New(members, nil)
	t.Cleanup(func() { d.Close() })
	return d
}

// inject sets the fault of a method, once the requests that are due have been sent. nil removes it.
func inject(method string, f testkit.Fault, rs ...*relay) {
	synctest.Wait()
	for _, r := range rs {
		r.mu.Lock()
		r.faults[method] = f
		r.mu.Unlock()
	}
}

func notApplied(context.Context, testkit.Call) error  { return driver.ErrNotDone }
func requestLost(context.Context, testkit.Call) error { return errCut }

func responseLost(ctx context.Context, c testkit.Call) error {
	c.Send(ctx)
	return errCut
}

// respondsAfter ignores the timeout of the request, as if the process were paused.
func respondsAfter(d time.Duration) testkit.Fault {
	return func(ctx context.Context, c testkit.Call) error {
		defer time.Sleep(d)
		return c.Send(ctx)
	}
}

func arrivesAfter(d time.Duration) testkit.Fault {
	return func(ctx context.Context, c testkit.Call) error {
		time.Sleep(d)
		return c.Send(ctx)
	}
}

// grants changes the response to a Try or an Attach, which takes a round trip.
func grants(change func(*driver.Grant)) testkit.Fault {
	return func(ctx context.Context, c testkit.Call) error {
		defer change(c.Grant)
		return respondsAfter(roundTrip)(ctx, c)
	}
}

func noToken(g *driver.Grant) { g.Token = 0 }

func (r *relay) handle(ctx context.Context, c testkit.Call) error {
	r.mu.Lock()
	f := r.faults[c.Method]
	r.mu.Unlock()
	if f == nil {
		return c.Send(ctx)
	}
	return f(ctx, c)
}

func (r *relay) call(ctx context.Context, method string, send func(context.Context) error) error {
	return r.handle(ctx, testkit.Call{Method: method, Send: send})
}

func withoutLost(req driver.Request) driver.Request {
	notify := req.Notify
	req.Notify = func(s driver.Signal) {
		if s != driver.Lost {
			notify(s)
		}
	}
	return req
}

func (r *relay) Enter(ctx context.Context, req driver.Request) (driver.Place, error) {
	return r.Faulty.Enter(ctx, withoutLost(req))
}

func (r *relay) Attach(ctx context.Context, req driver.Request) (g driver.Grant, err error) {
	err = r.handle(ctx, testkit.Call{Method: "Attach", Grant: &g, Send: func(ctx context.Context) error {
		g, err = r.Driver.Attach(ctx, withoutLost(req))
		return err
	}})
	return g, err
}

func (r *relay) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	r.mu.Lock()
	r.end = end
	r.mu.Unlock()
	return r.Faulty.Release(ctx, h, end)
}

func (r *relay) Raise(ctx context.Context, h driver.Hold, token int64) error {
	return r.call(ctx, "Raise", func(ctx context.Context) error { return r.Driver.Raise(ctx, h, token) })
}

func (r *relay) Incarnation(ctx context.Context) (id string, age time.Duration, err error) {
	err = r.call(ctx, "Incarnation", func(ctx context.Context) error {
		id, age, err = r.Driver.Incarnation(ctx)
		return err
	})
	return id, age, err
}

func (r *relay) Inspect(ctx context.Context, name string) (record driver.Record, err error) {
	err = r.call(ctx, "Inspect", func(ctx context.Context) error {
		record, err = r.Driver.Inspect(ctx, name)
		return err
	})
	return record, err
}

func (r *relay) Result(ctx context.Context, name string) (result driver.Result, err error) {
	err = r.call(ctx, "Result", func(ctx context.Context) error {
		result, err = r.Driver.Result(ctx, name)
		return err
	})
	return result, err
}

func (r *relay) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return r.call(ctx, "PutResult", func(ctx context.Context) error { return r.Driver.PutResult(ctx, name, value, keep) })
}

// withRelays runs f in fake time, with three members and the driver of one process.
func withRelays(t *testing.T, f func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay)) {
	t.Helper()
	bubble(t, func(t *testing.T) {
		q := backends(3)
		d, rs := q.relayed(t)
		f(t, q, d, rs)
	})
}
