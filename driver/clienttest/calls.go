package clienttest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

// This file makes every exported call of package pawl in an outage. TestEveryCallIsListed keeps the list complete.

// callClass says which errors a call may return in an outage.
type callClass string

const (
	acquires callClass = "ErrUnavailable"
	reads    callClass = "ErrUnavailable without ErrUnknown"
	writes   callClass = "either ErrUnavailable or ErrUnknown"
	releases callClass = "ErrUnknown"
	mayWork  callClass = "no error, ErrUnavailable or ErrUnknown" // it needs no response, at least on some backends
	retries  callClass = "the cause of its context"
)

func (class callClass) allows(err error) bool {
	unavailable, unknown := errors.Is(err, pawl.ErrUnavailable), errors.Is(err, pawl.ErrUnknown)
	if driverkit.Permanent(err) || driverkit.IsAny(err, pawl.ErrHeld, pawl.ErrNotHeld) {
		return false
	}
	switch class {
	case acquires:
		return unavailable
	case reads:
		return unavailable && !unknown
	case writes:
		return unavailable != unknown
	case releases:
		return unknown
	case mayWork:
		return err == nil || unavailable || unknown
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// exportedCall is a function or method of package pawl that uses the backend.
type exportedCall struct {
	name    string
	class   callClass
	needs   suite.Capabilities
	kind    driver.Kind      // that the backend must support
	prepare func(s *subject) // before the outage; may be nil
	call    func(s *subject) error
}

// subject is what one exportedCall works on.
type subject struct {
	*pawl.Client // with a short TTL, so that a Lock soon stops retrying
	ctx          context.Context
	name         string

	c      *run
	holder *pawl.Client // with a TTL that outlasts the outage
	lease  *pawl.Lease
	info   pawl.Info
	ticket string
	turn   *pawl.Turn
}

const hourly = time.Hour

var exportedCalls = []exportedCall{
	{"Mutex.Lock", acquires, 0, driver.Exclusive, nil, func(s *subject) error { return unlock(s.mutex().Lock(s.ctx)) }},
	{"Mutex.TryLock", acquires, 0, driver.Exclusive, nil,
		func(s *subject) error { return unlock(s.mutex().TryLock(s.ctx)) }},
	{"Mutex.Do", acquires, 0, driver.Exclusive, nil, func(s *subject) error { return s.mutex().Do(s.ctx, noWork) }},
	{"Mutex.TryDo", acquires, 0, driver.Exclusive, nil, func(s *subject) error { return s.mutex().TryDo(s.ctx, noWork) }},
	{"RWMutex.RLock", acquires, 0, driver.Read, nil,
		func(s *subject) error { return unlock(s.RWMutex(s.name).RLock(s.ctx)) }},
	{"RWMutex.TryRLock", acquires, 0, driver.Read, nil,
		func(s *subject) error { return unlock(s.RWMutex(s.name).TryRLock(s.ctx)) }},
	{"Semaphore.Resize", writes, suite.Resizes, driver.Permits, nil,
		func(s *subject) error { return s.Semaphore(s.name, 2).Resize(s.ctx) }},

	{"Multi.Lock", acquires, 0, driver.Exclusive, nil, func(s *subject) error { return unlock(s.all().Lock(s.ctx)) }},
	{"Multi.TryLock", acquires, 0, driver.Exclusive, nil,
		func(s *subject) error { return unlock(s.all().TryLock(s.ctx)) }},
	{"Multi.Do", acquires, 0, driver.Exclusive, nil, func(s *subject) error { return s.all().Do(s.ctx, noWork) }},
	{"Multi.TryDo", acquires, 0, driver.Exclusive, nil, func(s *subject) error { return s.all().TryDo(s.ctx, noWork) }},
	{"Striped.Any", acquires, 0, driver.Exclusive, nil,
		func(s *subject) error { return errOf(s.Striped(s.name, 2).Any(s.ctx, 0, findNothing)) }},
	{"Striped.TryAny", acquires, 0, driver.Exclusive, nil,
		func(s *subject) error { return errOf(s.Striped(s.name, 2).TryAny(s.ctx, 0, findNothing)) }},
	{"Striped.Each", acquires, 0, driver.Exclusive, nil, func(s *subject) error {
		return s.Striped(s.name, 2).Each(s.ctx, func(context.Context, int) error { return nil })
	}},

	{"Lease.Unlock", releases, 0, driver.Exclusive, (*subject).hold, func(s *subject) error { return s.lease.Unlock() }},
	{"Leases.Unlock", releases, 0, driver.Exclusive, (*subject).hold,
		func(s *subject) error { return pawl.Leases{s.lease}.Unlock() }},
	{"Lease.Detach", mayWork, suite.Attaches, driver.Exclusive, (*subject).hold,
		func(s *subject) error { return errOf(s.lease.Detach()) }},
	{"Client.Attach", acquires, suite.Attaches, driver.Exclusive, (*subject).detach,
		func(s *subject) error { return unlock(s.Attach(s.ctx, s.ticket)) }},

	{"Client.Inspect", reads, suite.Inspects, driver.Exclusive, nil,
		func(s *subject) error { return errOf(s.Inspect(s.ctx, s.name)) }},
	{"Client.List", reads, suite.Inspects, driver.Exclusive, nil,
		func(s *subject) error { return firstErr(s.List(s.ctx, s.name)) }},
	{"Client.Steal", writes, suite.Inspects, driver.Exclusive, (*subject).inspectHold,
		func(s *subject) error { return s.Steal(s.ctx, s.name, s.info.Holders[0]) }},

	{"Once", acquires, 0, driver.Once, nil, (*subject).once},
	{"Client.DeleteResult", writes, suite.Inspects | suite.StoresResults, driver.Once, (*subject).inspectResult,
		func(s *subject) error { return s.DeleteResult(s.ctx, s.name, s.info.Result.ID, nil) }},

	{"Election.Campaign", acquires, 0, driver.Leader, nil,
		func(s *subject) error { return unlock(s.Election(s.name).Campaign(s.ctx, "")) }},
	{"Election.Run", retries, 0, driver.Leader, nil,
		func(s *subject) error { return s.Election(s.name).Run(s.ctx, "", noWork) }},
	{"Election.Leader", reads, suite.Inspects, driver.Leader, nil,
		func(s *subject) error { return errOf(s.Election(s.name).Leader(s.ctx)) }},
	{"Election.Observe", reads, suite.Inspects, driver.Leader, nil, // The end of its context is no error.
		func(s *subject) error { return firstErr(s.Election(s.name).Observe(s.c.ctx)) }},

	{"Schedule.Run", retries, 0, driver.Exclusive, nil,
		func(s *subject) error { return s.Schedule(s.name, hourly).Run(s.ctx, noWork) }},
	{"Schedule.RunTick", acquires, suite.StoresResults, driver.Once, nil, func(s *subject) error {
		return s.Schedule(s.name, hourly).RunTick(s.ctx, time.Now().Truncate(hourly), time.Second, noWork)
	}},
	{"Schedule.Try", acquires, 0, driver.Exclusive, nil,
		func(s *subject) error {
			return errOf(s.Schedule(s.name, hourly).Try(s.ctx, time.Now().Truncate(hourly)))
		}},
	{"Turn.End", releases, 0, driver.Exclusive, (*subject).tryTick, func(s *subject) error { return s.turn.End(true) }},
	{"Turn.Run", mayWork, 0, driver.Exclusive, (*subject).tryTick,
		func(s *subject) error { return s.turn.Run(s.c.ctx, noWork) }},
	{"Client.Job", reads, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return errOf(s.Job(s.ctx, s.name)) }},
	{"Client.Jobs", reads, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return firstErr(s.Jobs(s.ctx, s.name)) }},
	{"Client.PauseJob", writes, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return s.PauseJob(s.ctx, s.name, "", "") }},
	{"Client.ResumeJob", writes, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return s.ResumeJob(s.ctx, s.name) }},
	{"Client.RerunJob", writes, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return s.RerunJob(s.ctx, s.name, time.Now().Truncate(hourly), 1) }},
	{"Client.RerunTicks", writes, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return errOf(s.RerunTicks(s.ctx, s.name, pawl.TickSelection{All: true})) }},
	{"Client.DismissTicks", writes, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return errOf(s.DismissTicks(s.ctx, s.name, pawl.TickSelection{All: true})) }},
	{"Client.DeleteJob", writes, suite.StoresResults, driver.Once, nil,
		func(s *subject) error { return s.DeleteJob(s.ctx, s.name) }},
}

// everyCallInAnOutage freezes the server and then kills it, as far as the harness can. Otherwise it cuts the link.
func (c *run) everyCallInAnOutage() {
	n := c.node(pawl.Options{})
	if c.h.Freeze != nil {
		c.everyCall(n, "frozen", func() func() { return c.h.Freeze(c.tb) })
	}
	if c.h.Kill != nil {
		c.everyCall(n, "killed", func() func() { return c.h.Kill(c.tb) })
	}
	if c.h.Freeze == nil && c.h.Kill == nil {
		c.everyCall(n, "unreachable", n.isolate)
	}
}

// everyCall makes all calls at once in one outage, each with a short and a long deadline.
func (c *run) everyCall(n *node, outage string, begin func() (end func())) {
	const short, long = 300 * time.Millisecond, 8 * time.Second // most drivers have a timeout between them
	calls := map[string]func(){}
	for _, e := range exportedCalls {
		if e.needs&^suite.CapabilitiesOf(n.Store) != 0 || !c.h.supports(e.kind) {
			continue
		}
		for _, timeout := range []time.Duration{short, long} {
			if e.class == retries && timeout == long {
				continue
			}
			s := &subject{Client: n.With(pawl.Options{TTL: c.shortTTL()}), ctx: c.ctx, c: c, holder: n.Client,
				name: fmt.Sprint(c.name, "-", outage, "-", len(calls))}
			if e.prepare != nil {
				e.prepare(s)
			}
			defer s.lease.Unlock()
			what := fmt.Sprintf("%s with a timeout of %v, server %s", e.name, timeout, outage)
			calls[what] = func() {
				var cancel context.CancelFunc
				s.ctx, cancel = context.WithTimeout(c.ctx, timeout)
				defer cancel()
				if err := e.call(s); !e.class.allows(err) {
					c.errorf("%s: got %v, want %s", what, err, e.class)
				}
			}
		}
	}
	end := begin()
	defer end()
	running := map[string]<-chan struct{}{}
	for what, call := range calls {
		running[what] = c.start(1, func(int) { call() })
	}
	for what, done := range running {
		c.mustEnd(what, done, time.Minute)
	}
	end()
	c.recovers(n, 0)
}

func (s *subject) mutex() *pawl.Mutex { return s.Mutex(s.name) }
func (s *subject) all() *pawl.Multi   { return pawl.All(s.mutex(), s.Mutex(s.name+"-other")) }
func (s *subject) hold()              { s.lease = s.c.acquire(s.holder.Mutex(s.name), 0) }

func (s *subject) once() error {
	return errOf(pawl.Once(s.ctx, s.Client, s.name, s.c.longTTL(), func(context.Context) (int, error) { return 1, nil }))
}

func (s *subject) detach() {
	s.hold()
	var err error
	s.ticket, err = s.lease.Detach()
	s.must("Detach", err)
}

func (s *subject) inspectHold() {
	s.hold()
	s.inspect(func() bool { return len(s.info.Holders) > 0 })
}

func (s *subject) inspectResult() {
	s.c.within(0, "a Once is recorded", func() bool { return s.once() == nil })
	s.inspect(func() bool { return s.info.Result != nil })
}

// inspect reads s.info until it is complete.
func (s *subject) inspect(complete func() bool) {
	s.c.within(0, "Inspect shows the name", func() bool {
		s.info, _ = s.Inspect(s.ctx, s.name)
		return complete()
	})
}

func (s *subject) tryTick() {
	var err error
	s.turn, err = s.holder.Schedule(s.name, hourly).Try(s.ctx, time.Now().Truncate(hourly))
	s.must("Try", err)
}

func (s *subject) must(what string, err error) {
	if err != nil {
		s.c.failf("%s before the outage: %v", what, err)
	}
}

func noWork(context.Context) error                   { return nil }
func findNothing(context.Context, int) (bool, error) { return false, nil }
func errOf[T any](_ T, err error) error              { return err }

// unlock returns the error of an acquisition, and releases what that has acquired.
func unlock[L interface{ Unlock() error }](l L, err error) error {
	l.Unlock()
	return err
}

// firstErr returns the error that comes first in seq, or nil if a value does.
func firstErr[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		return err
	}
	return nil
}
