package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

// shortGranter is a member that grants less than was requested, counted from an earlier instant.
type shortGranter struct{ *memlock.Driver }

type stingyPlace struct{ driver.Place }

func (s shortGranter) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	p, err := s.Driver.Enter(ctx, r)
	return stingyPlace{p}, err
}

func (p stingyPlace) Try(ctx context.Context, span int) (driver.Grant, error) {
	g, err := p.Place.Try(ctx, span)
	g.Sent, g.TTL = g.Sent.Add(-2*time.Second), 5*time.Second
	return g, err
}

func TestMembersThatGrantLess(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d := redlock.New([]driver.Driver{memlock.New(), shortGranter{memlock.New()}, shortGranter{memlock.New()}}, nil)
		defer d.Close()
		_, g := get(t, d)
		if left := g.Sent.Add(g.TTL).Until(); left > 3*time.Second-100*time.Millisecond {
			t.Errorf("VIOLATION: %v are trusted, but a majority keeps it for 3s only", left)
		}
	})
}

// bare is a member with no optional interface.
type bare struct{ driver.Driver }

func TestMembersWithoutOptionalInterfaces(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		process := func() *redlock.Driver {
			d := redlock.New([]driver.Driver{q[0].Share(), bare{q[1].Share()}, bare{q[2].Share()}}, nil)
			t.Cleanup(func() { d.Close() })
			return d
		}
		d, other := process(), process()
		h, g := get(t, d)
		if g.Token != 0 || g.Span != 1 {
			t.Errorf("got token %d and %d more, but a member cannot raise tokens", g.Token, g.Span-1)
		}
		_, err := d.Inspect(t.Context(), "n")
		wantIs(t, "Inspect", err, errors.ErrUnsupported)
		_, err = d.Attach(t.Context(), request())
		wantIs(t, "Attach", err, errors.ErrUnsupported)
		_, _, _, err = try(t, other, request(waits))
		wantIs(t, "a waiter", err, driver.ErrHeld)
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Error(err)
		}
	})
}

// Members that keep everything and whose run ID is known are checked once.
func TestDurableQuorumWithoutTokensTakesOneRoundTrip(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d, wires := backends(3).process(t, &redlock.Options{WithoutToken: true, Durable: true})
		get(t, d, func(r *driver.Request) { r.Name = "first" })
		for _, w := range wires {
			w.set(slow(10 * time.Millisecond))
		}
		began := time.Now()
		_, g := get(t, d)
		if g.Token != 0 {
			t.Errorf("got token %d", g.Token)
		}
		if took := time.Since(began); took != 10*time.Millisecond {
			t.Errorf("it took %v, want one round trip of 10ms", took)
		}
		if n := wires[0].raises.Load(); n != 0 {
			t.Errorf("%d write-backs", n)
		}
	})
}

func TestDurableServerDoesNotCountTwice(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(2)
		q[1].Break(driver.ErrNotDone)
		d := redlock.New([]driver.Driver{q[0], q[0].Share(), q[1]}, &redlock.Options{Durable: true})
		defer d.Close()
		wantIs(t, "the attempt", mustNotGrant(t, d), driver.ErrInvalid)
	})
}
