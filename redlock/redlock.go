package redlock

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// DefaultMaxTTL is the default of [Options.MaxTTL].
const DefaultMaxTTL = 30 * time.Second

// Options configure a quorum. The zero value and nil are the defaults. All users of one quorum must use the same MaxTTL
// and Durable.
type Options struct {
	// NodeTimeout bounds each request to a member. 0: a twentieth of the hold's TTL, at least 250 ms and at most 2 s.
	// It is never more than a third of the TTL.
	NodeTimeout time.Duration

	// MaxTTL is the largest TTL that any user of the quorum requests, and so the time for which a restarted member does
	// not vote. 0: [DefaultMaxTTL]. A request with a longer TTL is [driver.ErrInvalid].
	MaxTTL time.Duration

	// WithoutToken turns fencing tokens off: every grant has token 0. If Durable is set too, no acquisition needs a
	// second round trip.
	WithoutToken bool

	// Durable declares that the members keep every acknowledged write across a restart (Redis: appendfsync always), so
	// that a restarted member may vote at once. If that is not true, two clients can hold one name.
	Durable bool
}

func (o Options) check() error {
	switch {
	case o.NodeTimeout < 0:
		return invalid("a node timeout of %v", o.NodeTimeout)
	case o.MaxTTL < minTTL:
		return invalid("a largest TTL of %v: at least %v is needed", o.MaxTTL, minTTL)
	}
	return nil
}

const (
	minTTL  = 10 * time.Millisecond
	maxSpan = 1 << 16 // tokens of one grant
)

// drift returns by how much a member's clock may differ from the local one over a TTL, in whole milliseconds.
func drift(ttl time.Duration) time.Duration {
	return (ttl/100 + 2*time.Millisecond + time.Millisecond - 1).Truncate(time.Millisecond)
}

// workerIdleTimeout is how long a goroutine of Driver.run waits for another request.
const workerIdleTimeout = 100 * time.Millisecond

// Driver is a quorum over several backends. It is safe for concurrent use.
type Driver struct {
	members      []*member
	majority     int
	opts         Options
	tokens       bool                  // grants have fencing tokens: every member is a driver.Raiser
	duplicateErr atomic.Pointer[error] // two members turned out to be one server
	clocks       clocks

	life   *driverkit.Lifetime // ends when Close begins
	base   context.Context     // of every request to a member; ends at the end of Close
	cancel context.CancelFunc
	tasks  task.Group

	// run runs a request to a member in a goroutine of tasks. As a shortcut that goroutine is reused, since a new one
	// has to grow its stack for the member's driver.
	run func(request func())

	mu      sync.Mutex
	claims  map[string]*claim // the holds that were acquired or attached here, by ID
	sweepAt int               // expired claims are removed when there are this many
}

var (
	_ driver.Driver    = (*Driver)(nil)
	_ driver.Inspector = (*Driver)(nil)
	_ driver.Attacher  = (*Driver)(nil)
	_ driver.Detacher  = (*Driver)(nil)
	_ driver.Limiter   = (*Driver)(nil)
)

// New returns a quorum over members: an odd number of independent backends, at least three. All users of the quorum
// should list them in the same order. The quorum owns the members, and Close closes them. New does no I/O. If the
// members or options are invalid, [Driver.Check] and every later call return [driver.ErrInvalid].
func New(members []driver.Driver, opts *Options) *Driver {
	d := &Driver{majority: len(members)/2 + 1, claims: map[string]*claim{}}
	d.opts = *cmp.Or(opts, &Options{})
	d.opts.MaxTTL = cmp.Or(d.opts.MaxTTL, DefaultMaxTTL)
	d.base, d.cancel = context.WithCancel(ballot.ForQuorum(context.Background()))
	d.life = driverkit.NewLifetime(d.base)
	d.run = task.NewWorkers(&d.tasks, workerIdleTimeout, d.life.Done()).Go
	d.life.ConfigErr = cmp.Or(checkMembers(members), d.opts.check())
	d.tokens = !d.opts.WithoutToken
	d.clocks.readings = make([]reading, len(members))
	for i, x := range members {
		m := newMember(i, x)
		d.members = append(d.members, m)
		d.tokens = d.tokens && m.raiser != nil
	}
	return d
}

func checkMembers(members []driver.Driver) error {
	n := len(members)
	switch {
	case n < 3:
		return invalid("a quorum of %d: at least 3 members are needed, since with fewer no member may fail", n)
	case n%2 == 0:
		return invalid("a quorum of %d members survives no more failures than one of %d: take an odd number", n, n-1)
	}
	for i, x := range members {
		if x == nil {
			return invalid("member %d is nil", i+1)
		}
		if !reflect.TypeOf(x).Comparable() {
			continue
		}
		if j := slices.Index(members[:i], x); j >= 0 {
			return invalid("members %d and %d are the same: every member must be a separate server", j+1, i+1)
		}
	}
	return nil
}

// Check returns why the quorum cannot work at all, or nil. It does no I/O, so it reports two drivers for one server
// only after the first acquisition.
func (d *Driver) Check() error {
	if err := d.duplicateErr.Load(); err != nil {
		return *err
	}
	return d.life.ConfigErr
}

// Limits returns the smallest limits of any member.
func (d *Driver) Limits() (l driver.Limits) {
	smaller := func(a, b int) int { return cmp.Or(min(a, b), a, b) } // 0 is no limit
	proposed := false                                                // by some member
	for _, m := range d.members {
		x := driver.LimitsOf(m.driver)
		proposed = proposed || !x.NoTokens
		l.Result, l.Value, l.Holder = smaller(l.Result, x.Result), smaller(l.Value, x.Value), smaller(l.Holder,
			x.Holder)
	}
	l.NoTokens = !d.tokens || !proposed
	return l
}

// nodeTimeout bounds one request to a member about a hold with that TTL; 0 if it is not known.
func (d *Driver) nodeTimeout(ttl time.Duration) time.Duration {
	if ttl <= 0 {
		ttl = d.opts.MaxTTL
	}
	timeout := cmp.Or(d.opts.NodeTimeout, min(max(ttl/20, 250*time.Millisecond), 2*time.Second))
	return max(min(timeout, ttl/3), time.Millisecond)
}

// votesNeeded returns how many members must grant a request. Two majorities share a member, which is enough where any
// two conflicting holds conflict at each member. A member admits L holds of a semaphore with L permits, so L+1 holds
// must not all find enough of the N members: (L+1)·votes > N·L.
func (d *Driver) votesNeeded(kind driver.Kind, limit int) int {
	n := len(d.members)
	switch {
	case kind != driver.Permits:
		return d.majority
	case limit <= 0: // not known
		return n
	}
	return n*limit/(limit+1) + 1
}

// closeGrace is how long Close waits for cleanup requests that are in flight.
const closeGrace = 500 * time.Millisecond

// Close interrupts all calls, gives cleanup requests in flight a short time to finish, and closes the members. It
// releases no hold. A second Close returns nil at once.
func (d *Driver) Close() error {
	if !d.life.End() {
		return nil
	}
	d.tasks.Wait(closeGrace)
	d.cancel()
	d.tasks.Wait(4 * closeGrace) // for members that are slow to notice the cancellation
	errs := make([]error, len(d.members))
	task.Each(d.members, len(errs), func(i int, m *member) {
		if m.driver != nil {
			errs[i] = m.wrap(m.driver.Close())
		}
	})
	return errors.Join(errs...)
}

// findClaim returns the claim of a hold that was acquired or attached here, or nil.
func (d *Driver) findClaim(id string) *claim {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.claims[id]
}

// quorumToken returns the token that the quorum agreed on for a hold that was acquired here, else reported.
func (d *Driver) quorumToken(id string, reported int64) int64 {
	if c := d.findClaim(id); c != nil {
		g, _, _ := c.current(c.req.Hold)
		return g.Token
	}
	if !d.tokens {
		return 0
	}
	return reported
}

// addClaim registers a claim, and occasionally drops those that expired without a release.
func (d *Driver) addClaim(c *claim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.claims) >= d.sweepAt {
		maps.DeleteFunc(d.claims, func(_ string, old *claim) bool {
			_, left, _ := old.current(old.req.Hold)
			return left <= -drift(old.req.TTL)
		})
		d.sweepAt = 2*len(d.claims) + 64
	}
	d.claims[c.req.ID] = c
}

func (d *Driver) removeClaim(c *claim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.claims[c.req.ID] == c {
		delete(d.claims, c.req.ID)
	}
}
