package zklock

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// Options configure a [Driver]. The zero value, like nil, is the default.
type Options struct {
	// SessionTimeout is requested from the ensemble: how long the locks of this process stay held after it has died, to
	// within a tick. Servers grant 2 to 20 of their ticks unless configured otherwise. A lease is valid for at most two
	// thirds of the granted timeout between renewals. The URL's timeout overrides it. Default: 30 s.
	SessionTimeout time.Duration

	// ACL is set on every node that the driver creates, directories included. Default: zk.AuthACL(zk.PermAll), all
	// privileges for this user only, if [Open]'s URL has credentials; otherwise open to the world, like Curator's.
	ACL []zk.ACL

	// TLS, if not nil, makes [Open] connect with TLS, as a URL of the scheme zookeepers does.
	TLS *tls.Config

	// PeerToken makes a hold's fencing token the czxid of its node, which is what Curator and kazoo clients use. It costs
	// one more request per acquisition and turns off hand-offs inside the process.
	//
	// These tokens are about 256 times smaller than the default ones, and pawl cannot detect which numbering a name had
	// before. All clients of a name must agree. If its tokens were already used for fencing, set PeerToken only together
	// with a new name for the lock and for its resource.
	PeerToken bool

	// MaxSessionBytes bounds the total length of the paths of this driver's holds and waiters. Each takes about 70 bytes
	// more than root and name, and each permit counts. Beyond it an acquisition fails with [ErrSessionFull]. It must stay
	// below the servers' jute.maxbuffer plus zookeeper.jute.maxbuffer.extrasize, or the end of the session takes the
	// ensemble down. Default: 1.5 MiB, which suits the servers' defaults.
	MaxSessionBytes int

	// Logger receives a warning, once per directory, about a node that pawl or other clients of the lock do not honour:
	// that of kazoo's default Lock, or one that belongs to no lock. It is also warned if the results of Once cannot be
	// cleaned up. Default: slog.Default().
	Logger *slog.Logger
}

// maxInFlight limits the concurrent requests of one call.
const maxInFlight = session.MaxInFlight

// Driver keeps locks in ZooKeeper, in the layout of Curator's recipes. It is safe for concurrent use.
type Driver struct {
	opts    Options
	servers []string
	root    string // "" is the root "/"
	session *session.Session
	life    *driverkit.Lifetime // ends with Close
	tasks   *driverkit.Lifetime // ends with the connection, which outlives Close while something is held

	givenRoot string // differs from root if that is temporary
	ownsRoot  bool   // root is temporary, and Close deletes it

	holds    holdTable
	budget   budget
	sweeper  sweeper
	renewals renewalPriority
	leaving  atomic.Int32 // contenders whose callers have left, and that may still have a node

	recentBuckets driverkit.Seen // of the expiry index, which probably exist
	warned        driverkit.Seen
}

var (
	_ driver.Driver    = (*Driver)(nil)
	_ driver.Inspector = (*Driver)(nil)
	_ driver.Watcher   = (*Driver)(nil)
	_ driver.Resizer   = (*Driver)(nil)
	_ driver.Named     = (*Driver)(nil)
	_ driver.Examiner  = (*Driver)(nil)
	_ driver.Limiter   = (*Driver)(nil)
)

// newDriver returns a driver without a connection. It reports a bad root, and bad options except those of the connection.
func newDriver(root string, opts Options) (d *Driver, err error) {
	opts.ACL = slices.Clone(opts.ACL)
	for i, acl := range opts.ACL {
		opts.ACL[i].Scheme = strings.Clone(acl.Scheme)
		opts.ACL[i].ID = strings.Clone(acl.ID)
	}

	d = &Driver{opts: opts, life: driverkit.NewLifetime(context.Background()), tasks: driverkit.NewLifetime(context.Background())}
	d.holds.byID, d.holds.drained = map[string]*hold{}, make(chan struct{})
	d.sweeper.driver = d
	if len(opts.ACL) == 0 {
		d.opts.ACL = zk.WorldACL(zk.PermAll)
	}
	d.budget.limit = cmp.Or(opts.MaxSessionBytes, defaultSessionBytes)
	if d.budget.limit < 0 {
		return d, invalid("Options.MaxSessionBytes is negative")
	}
	d.root, err = cleanRoot(root)
	d.givenRoot = d.root
	return d, err
}

// Close ends the driver's session if nothing is held. It always returns nil.
//
// Close releases nothing: the connection stays open in the background until every unreleased hold and every minimum
// hold has expired. If the process exits before that, its holds end with the session, after the session timeout.
func (d *Driver) Close() error {
	if d.life.End() {
		d.sweeper.close()
		d.deleteScratchRoot()
		d.holds.close()
		select {
		case <-d.holds.drained:
			d.disconnect()
		default:
			go func() {
				<-d.holds.drained
				d.disconnect()
			}()
		}
	}
	return nil
}

func (d *Driver) disconnect() {
	d.tasks.End()
	d.session.Close()
	d.tasks.Wait()
}

// Store returns the sorted addresses that [Open] was given, and the root. Processes that were given different servers of
// one ensemble return different strings.
func (d *Driver) Store() string {
	servers := slices.Compact(slices.Sorted(slices.Values(d.servers)))
	return "zookeeper " + strings.Join(servers, ",") + " " + d.givenRoot + "/"
}

// Limits returns the largest result of a Once, 900 KiB, and the largest value of a leader, 64 KiB. A holder's label,
// host and note are truncated to 2 KiB each.
func (d *Driver) Limits() driver.Limits { return driver.Limits{Result: maxResult, Value: maxValue} }

// onSessionExpired reports the loss of all holds. It does not block.
func (d *Driver) onSessionExpired() {
	lost := d.holds.sessionExpired()
	d.tasks.Go(func() {
		for _, h := range lost {
			h.lost()
		}
	})
}

// Enter checks a request and returns its contender. It does no I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	switch err := cmp.Or(d.life.Ready(ctx), r.Check(), checkID(r.ID)); {
	case err != nil:
		return nil, err
	case r.Permits > maxWeight:
		return nil, invalid("a hold has at most %d permits, not %d: each is a node", maxWeight, r.Permits)
	case len(r.Value) > maxValue:
		return nil, invalid("a leader's value has at most %d bytes, not %d", maxValue, len(r.Value))
	}
	c := newContender(d, r)
	if n := requestBytes(c.dir, r.Hold, c.data, d.opts.ACL); n > maxRequestBytes {
		return nil, invalid("%d permits of a name of %d bytes need a request of %d bytes, and servers accept %d: "+
			"use fewer permits or a shorter name", r.Permits, len(r.Name), n, maxRequestBytes)
	}
	return c, nil
}

// maxTTL returns for how long after a write the session is certain to live: two thirds of its timeout. A follower may
// fail before it reports that write as activity of the session. The leader then counts the timeout from the client's
// previous ping, which is up to a third of the timeout earlier.
func (d *Driver) maxTTL() time.Duration {
	return (d.session.Timeout() * 2 / 3).Truncate(time.Millisecond)
}

// dir returns the directory of a lock.
func (d *Driver) dir(name string) string { return d.root + "/" + escape(name) }

// belongsToLock reports whether dir is the directory of a lock or inside one.
func (d *Driver) belongsToLock(dir string) bool {
	below, inRoot := strings.CutPrefix(dir, d.root+"/")
	element, _, _ := strings.Cut(below, "/")
	_, isName := unescape(element)
	return inRoot && isName
}

const (
	kazooWarning = "kazoo's default lock sees neither pawl nor Curator: give kazoo's Lock " +
		"extra_lock_patterns=[\"-lock-\"], or both may hold the lock"
	unrelatedWarning = "this node belongs to no lock: pawl ignores it, but Curator counts every child and waits forever " +
		"behind one whose name sorts before digits: do not put other nodes into a lock's directory"
)

// warn logs the nodes of a directory that pawl or other clients of the lock do not honour, once for each reason.
func (d *Driver) warn(dir string, l listing) {
	if len(l.unrelated) > 0 {
		d.warnOnce(dir, l.unrelated[0], unrelatedWarning)
	}
	if i := slices.IndexFunc(l.nodes, func(n node) bool { return n.kazoo }); i >= 0 {
		d.warnOnce(dir, l.nodes[i].name, kazooWarning)
	}
}

func (d *Driver) warnOnce(dir, child, reason string) {
	if !d.warned.First(dir + reason) {
		return
	}
	cmp.Or(d.opts.Logger, slog.Default()).Warn("zklock: unexpected node in a lock's directory",
		"path", dir, "node", child, "trouble", reason)
}
