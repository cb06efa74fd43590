package sqllock

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Driver keeps locks in a database. It is safe for concurrent use. Besides [driver.Driver] it is a [driver.Inspector],
// a [driver.Watcher], a [driver.Attacher], a [driver.Raiser], a [driver.Resizer] and [driver.Named].
type Driver struct {
	db       *sql.DB
	owned    bool          // db was not the caller's
	pool     *pgxpool.Pool // where db has its connections from; nil: it makes them
	where    string        // the server that Open was told of
	kind     Dialect
	opts     Options
	sql      statements
	sections map[string]string // the text of the statements
	process  string            // names this driver in the line
	grace    time.Duration     // how long a name is kept for a waiter that was called
	life     *task.Life

	queue   queue
	known   known
	waker   waker
	sweeper sweeper

	mu      sync.Mutex
	beaten  time.Time     // the last sign of life
	beatFor time.Duration // for how long that counts

	sessions atomic.Int32 // on PostgreSQL: whose they are
	execMode atomic.Bool  // statements accept a pgx.QueryExecMode
}

var (
	_ driver.Driver    = (*Driver)(nil)
	_ driver.Inspector = (*Driver)(nil)
	_ driver.Watcher   = (*Driver)(nil)
	_ driver.Attacher  = (*Driver)(nil)
	_ driver.Raiser    = (*Driver)(nil)
	_ driver.Resizer   = (*Driver)(nil)
	_ driver.Named     = (*Driver)(nil)
)

// New makes a driver on the caller's own pool, which stays the caller's: it is not configured, and not closed. New does
// no I/O; what is wrong with its arguments is reported by the first call. opts may be nil. The tables must exist: see
// [Driver.CreateSchema].
//
// The driver uses at most four connections at a time for requests and one to look after those who wait, each only for
// the length of one statement or short transaction, and on PostgreSQL one that listens; a pool with one connection is
// enough.
func New(db *sql.DB, dialect Dialect, opts *Options) *Driver {
	d := &Driver{db: db, kind: dialect, process: rand.Text(), life: task.NewLife(context.Background())}
	d.queue = queue{d: d, taken: make(map[string]bool)}
	d.known.rows = make(map[string]row)
	d.waker = waker{d: d, kick: make(chan struct{}, 1), places: make(map[string]*notifier),
		holds: make(map[string]*held), watches: make(map[*watch]struct{})}
	d.waker.listener.d, d.waker.listener.news = d, make(chan struct{}, 1)
	d.sweeper.d = d
	if d.opts, d.life.Bad = opts.filled(); d.life.Bad != nil {
		return d
	}
	if db == nil {
		d.life.Bad = fmt.Errorf("sqllock: New was called with a nil *sql.DB: %w", driver.ErrInvalid)
		return d
	}
	d.life.Bad = d.speak()
	return d
}

// connect makes a connection to a server that may be far, if the next statement needs one. What fails will fail again,
// for those who need it. A pool of pgx makes its connections beside the requests anyway.
func (d *Driver) connect() {
	s, trip := d.db.Stats(), d.known.trip()
	if d.pool != nil || trip > 0 && trip <= farAway || s.Idle > 0 || s.MaxOpenConnections > 0 &&
		s.OpenConnections >= s.MaxOpenConnections {
		return
	}
	ctx, cancel := context.WithTimeout(d.life, longestStatement)
	defer cancel()
	if c, err := d.db.Conn(ctx); err == nil {
		c.Close()
	}
}

// Store names the database, the table and the prefix. The server of a pool of the caller's is not known without
// asking, and left out.
func (d *Driver) Store() string {
	return fmt.Sprintf("%s %s %q %q", strings.ToLower(d.kind.String()), d.where, d.opts.Table, d.opts.Prefix)
}

// Close ends what is under way, with an error that matches [driver.ErrClosed], and waits for the goroutines of the
// driver. It releases no hold. It closes the database if [Open] opened it. It may be called twice.
func (d *Driver) Close() error {
	first := d.life.End()
	if d.life.Wait(); first && d.owned {
		return d.db.Close()
	}
	return nil
}

// Enter makes a place without any I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if err := cmp.Or(d.life.Ready(ctx), r.Check()); err != nil {
		return nil, err
	}
	return &place{d: d, r: r, notifier: d.notifier(&r)}, nil
}

func (d *Driver) notifier(r *driver.Request) *notifier {
	return &notifier{id: r.ID, name: d.stored(r.Name), ttl: r.TTL, Notifier: task.Notifier{Notify: r.Notify}}
}

// stored returns the name as the database has it.
func (d *Driver) stored(name string) string { return d.opts.Prefix + name }

// Renew extends holds by their TTL, many of them in one transaction.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	ops := make([]*op, len(hs))
	for i, h := range hs {
		ops[i] = d.op(h.Name, func(s *step, r *record) error {
			return r.Renew(s.Step, h)
		})
	}
	sent := driver.Now()
	if err := d.life.Ready(ctx); err != nil {
		return slices.Repeat([]error{err}, len(hs))
	}
	ctx, cancel := d.life.Bound(ctx, task.Longest(hs, time.Second))
	defer cancel()
	d.queue.post(ctx, ops...) // together: one by one, the first would be alone in a transaction
	for i, o := range ops {
		if errs[i] = d.await(ctx, "renew", o); errs[i] == nil {
			d.waker.renewed(hs[i], sent)
		}
	}
	return errs
}

// Release ends h and calls whoever may get in.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	d.waker.released(h.ID)
	o := d.op(h.Name, func(s *step, r *record) error { return r.Release(s.Step, h, end) })
	o.once = true
	return d.do(ctx, "release", h.TTL, o)
}

// Attach confirms and renews a hold that another process may have taken.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	g := driver.Grant{Sent: driver.Now()}
	o := d.op(r.Name, func(s *step, rec *record) error { return rec.Attach(s.Step, r.Hold, &g) })
	if err := d.do(ctx, "attach", r.TTL, o); err != nil {
		return driver.Grant{}, err
	}
	d.waker.hold(d.notifier(&r), g)
	return g, nil
}

// Resize changes the capacity of a semaphore that is in use.
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	return d.do(ctx, "resize", 0, d.op(name, func(s *step, r *record) error {
		return r.Resize(s.Step, limit)
	}))
}

// Raise makes token the largest one given out for a name.
func (d *Driver) Raise(ctx context.Context, h driver.Hold, token int64) error {
	return d.do(ctx, "raise", h.TTL, d.op(h.Name, func(s *step, r *record) error {
		return r.Raise(s.Step, h, token)
	}))
}
