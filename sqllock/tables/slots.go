package tables

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// defaultConns is how many connections of a pool without a limit the driver uses, besides those of renewals.
const defaultConns = 24

// ownPoolSize is the smallest pool whose budget has two connections for releases, so that one which waits for a locked row
// delays no other.
const ownPoolSize = 7

// slots limits the calls that use the database at the same time.
type slots chan struct{}

// budget divides the pool, so that any number of acquisitions leaves connections to releases, and both leave one to
// renewals. It also bounds the connections that an outage opens.
type budget struct {
	once             sync.Once
	releases, others slots

	renewals      atomic.Int32 // in progress
	reservedUntil atomic.Int64 // a driver.Instant, until which the connection of an interrupted call is kept for a renewal
}

// reservedPoll is how often a call checks whether the renewal has had its turn.
const reservedPoll = 10 * time.Millisecond

// awaitRetriedRenewal blocks while a connection is kept for the retry of a renewal.
func (b *budget) awaitRetriedRenewal(ctx context.Context) error {
	for driver.Now() < driver.Instant(b.reservedUntil.Load()) {
		if !task.Sleep(ctx, reservedPoll) {
			return fmt.Errorf("a renewal has got no connection, and goes first: %w", fault.Cause(ctx))
		}
	}
	return nil
}

// priority says which part of the budget a call uses, and whether it is paced.
type priority uint8

const (
	ordinary priority = iota
	ofAcquisition
	ofRelease
	ofRenewal
)

// writes reports whether a call acquires, renews or releases.
func (p priority) writes() bool { return p != ordinary }

// isPaced reports whether a call waits while the server refuses writes as read-only. A renewal does not, so that none
// misses a new primary.
func (p priority) isPaced() bool { return p == ofAcquisition || p == ofRelease }

// slots returns the slots for a call that is no renewal. The size of the pool is read at the first call, because [New] may
// precede its settings.
func (d *Driver) slots(p priority) slots {
	b := &d.budget
	b.once.Do(func() {
		n := defaultConns
		if limit := d.db.Stats().MaxOpenConnections; limit > 0 {
			n = limit - 1
		}
		b.releases = make(slots, max(n/3, 1))
		b.others = make(slots, max(n-cap(b.releases), 1))
	})
	if p == ofRelease {
		return b.releases
	}
	return b.others
}

// inBudget calls f when it may use the database.
func (d *Driver) inBudget(ctx context.Context, p priority, f func() error) error {
	if p == ofRenewal {
		d.budget.renewals.Add(1)
		defer d.budget.renewals.Add(-1)
		return f()
	}

	return d.slots(p).run(ctx, func() error {
		err := d.budget.awaitRetriedRenewal(ctx)
		if err == nil {
			err = d.opener.AwaitRenewals(ctx, func() bool { return d.budget.renewals.Load() > 0 })
		}
		if err != nil {
			return fmt.Errorf("%w: %w", driver.ErrNotDone, err)
		}
		return f()
	})
}

// silentFor is how long after the timeout of a statement a full pool is blamed on the server.
const silentFor = 5 * time.Second

// pooled lets the client name a full pool.
type pooled = driverkit.Pooled

// poolExhausted returns an error if all connections of the pool are in use, unless they are waiting for the server. The
// client adds it to the error of a call that has timed out.
func (d *Driver) poolExhausted() error {
	if d.life.ConfigErr != nil { // there may be no pool
		return nil
	}
	if d.ownsDB { // Only requests that wait for the server can fill it.
		return nil
	}
	if d.opener.Connecting() || driver.Now() < driver.Instant(d.silentUntil.Load()) {
		return nil
	}
	limit, inUse, _ := d.db.Usage()
	if limit > 0 && inUse >= limit && d.db.HasHadWaiters() {
		return fault.PoolExhausted(limit)
	}
	return nil
}

// run calls f when a slot is free, unless ctx ends first.
func (s slots) run(ctx context.Context, f func() error) error {
	select {
	case s <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("%w: %d earlier calls are still running: %w", driver.ErrNotDone, cap(s), fault.Cause(ctx))
	}
	defer func() { <-s }()
	return f()
}
