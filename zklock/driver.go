package zklock

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/checkup"
	"github.com/pawl-lock/pawl/internal/task"
)

// Options change how a Driver uses its store. The zero value, like nil, is the default.
type Options struct {
	// SessionTimeout is what the ensemble is asked for: how long after the death of this process its locks stay taken,
	// give or take a tick. The ensemble may answer with more or less (2 to 20 of its ticks, if not configured
	// otherwise). Holds are granted for at most two thirds of it at a time. Default: 30 s, or the URL's timeout.
	SessionTimeout time.Duration

	// ACL is given to every node that the driver creates, directories included. Default: zk.AuthACL(zk.PermAll), all
	// rights for this user and none for others, if Open's URL has credentials; else open to the world, as Curator's.
	ACL []zk.ACL

	// TLS, if not nil, makes Open talk TLS to the servers' secure ports, as a URL of the scheme zookeepers does.
	TLS *tls.Config

	// PeerToken makes a hold's token the plain czxid of its node, as other clients of the family use it. A grant then
	// has one token, so nothing is handed off inside the process without asking the ensemble, and costs one more
	// request.
	PeerToken bool

	// MaxSessionBytes bounds the total length of the paths of this driver's holds and waiters; each takes about 70
	// bytes more than root and name, and each permit counts. Beyond it an acquisition fails with ErrSessionFull. It must
	// stay below the servers' jute.maxbuffer plus zookeeper.jute.maxbuffer.extrasize, or the end of the session takes
	// the ensemble down. Default: 1.5 MiB, which suits the servers' defaults.
	MaxSessionBytes int

	// Logger gets a warning, once for each directory, when pawl or other clients of a lock cannot honour what is there:
	// kazoo's Lock as it comes, or a node of something else. Default: slog.Default().
	Logger *slog.Logger
}

// Driver keeps locks in ZooKeeper, in the layout of Curator's recipes. It is safe for concurrent use.
type Driver struct {
	opts      Options
	servers   []string
	root      string // "" is the root "/"
	conn      *zk.Conn
	events    <-chan zk.Event
	transport *transport
	life      *task.Life // ends with Close
	tasks     *task.Life // ends with the connection, which may be later

	watches watches
	holds   holds
	budget  budget
	leaving atomic.Int32 // places that were given up, and may still be in the store

	dirs   task.Seen // that were used lately, and so are likely to exist
	warned task.Seen
}

var (
	_ driver.Driver    = (*Driver)(nil)
	_ driver.Inspector = (*Driver)(nil)
	_ driver.Watcher   = (*Driver)(nil)
	_ driver.Resizer   = (*Driver)(nil)
	_ driver.Named     = (*Driver)(nil)
	_ driver.Examiner  = (*Driver)(nil)
)

// Close ends the driver's session, if nothing is held, and with it all that the driver has in the store.
//
// What nobody released, and what a minimum hold keeps taken, is not freed by Close: the connection stays until the last
// of that has run out. If the process ends before, the session does, a session timeout later.
func (d *Driver) Close() error {
	if d.life.End() {
		d.holds.close()
		select {
		case <-d.holds.empty:
			d.disconnect()
		default:
			go func() {
				<-d.holds.empty
				d.disconnect()
			}()
		}
	}
	return nil
}

func (d *Driver) disconnect() {
	d.tasks.End()
	d.transport.close(d.conn, d.events)
	d.tasks.Wait()
}

// Store names the servers that Open was given, in order, and the root. Processes that were given different servers of
// one ensemble name it differently.
func (d *Driver) Store() string {
	servers := slices.Compact(slices.Sorted(slices.Values(d.servers)))
	return "zookeeper " + strings.Join(servers, ",") + " " + d.root + "/"
}

// event is told of everything by the client library, and must not block it.
func (d *Driver) event(ev zk.Event) {
	switch {
	case ev.Type != zk.EventSession:
		d.watches.changed(ev.Path)
	case ev.State == zk.StateExpired:
		lost := d.holds.sessionOver()
		d.watches.sessionOver()
		d.tasks.Go(func() {
			for _, h := range lost {
				h.lost()
			}
		})
	}
}

// Enter makes a place. It does no I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	dir, kind := d.dir(r.Name), r.Kind
	if kind == driver.Fair {
		kind = driver.Exclusive // all are served in order of arrival
	}
	switch err := cmp.Or(d.life.Ready(ctx), r.Check(), checkID(r.ID)); {
	case baseOf(kind) == "":
		return nil, fmt.Errorf("zklock: kind %s: %w", r.Kind, errors.ErrUnsupported)
	case err != nil:
		return nil, err
	case r.Permits > maxWeight:
		return nil, invalid("a hold has at most %d permits, not %d: each is a node", maxWeight, r.Permits)
	case len(r.Value) > maxValue:
		return nil, invalid("a leader's value has at most %d bytes, not %d", maxValue, len(r.Value))
	}
	p := &place{d: d, r: r, dir: dir, line: dir, kind: kind, data: dataOf(&r), notify: &task.Notifier{Notify: r.Notify},
		left: make(chan struct{})}
	if n := requestBytes(dir, r.Hold, p.data, d.opts.ACL); n > maxRequestBytes {
		return nil, invalid("%d permits of a name of %d bytes need a request of %d bytes, and servers take %d: "+
			"use fewer permits or a shorter name", r.Permits, len(r.Name), n, maxRequestBytes)
	}
	if kind == driver.Permits {
		p.line, p.kind = dir+"/"+locksDir, driver.Exclusive
		p.permits = &permits{place: p, leases: dir + "/" + leasesDir}
	}
	return p, nil
}

// trusted returns the longest TTL of a grant: two thirds of the session timeout. The leader of the ensemble may hear of
// our request up to half a tick after the member that answered it, and a session timeout is at least two ticks.
func (d *Driver) trusted() time.Duration {
	return (d.transport.sessionTimeout() * 2 / 3).Truncate(time.Millisecond)
}

// dir returns the directory of a lock.
func (d *Driver) dir(name string) string { return d.root + "/" + escape(name) }

const (
	kazooTrouble = "kazoo's default lock and Curator do not see each other here, and kazoo does not see pawl: give " +
		"kazoo's Lock extra_lock_patterns=[\"-lock-\"], or both may hold the lock"
	orphanTrouble = "this is no contender's node: pawl passes over it, but Curator's clients count every child, and " +
		"wait for ever behind one whose name sorts before digits: do not put other nodes into a lock's directory"
)

// warn logs what pawl or the other clients of a lock cannot honour in its directory, once for each.
func (d *Driver) warn(dir string, v view) {
	if len(v.strangers) > 0 {
		d.warnOnce(dir, v.strangers[0], orphanTrouble)
	}
	if i := slices.IndexFunc(v.nodes, func(n node) bool { return n.kazoo }); i >= 0 {
		d.warnOnce(dir, v.nodes[i].name, kazooTrouble)
	}
}

func (d *Driver) warnOnce(dir, child, trouble string) {
	if log := cmp.Or(d.opts.Logger, slog.Default()); d.warned.First(dir + trouble) {
		log.Warn("zklock: a strange node in a lock's directory", "path", dir, "node", child, "trouble", trouble)
	}
}

// Examine is driver.Examiner. It compares the TTL with the session that the ensemble grants.
func (d *Driver) Examine(_ context.Context, ttl time.Duration) []driver.Finding {
	var l checkup.List
	switch session := d.transport.sessionTimeout(); {
	case session == 0:
		l.Fail("session", "see the servers' logs", "there is no session now")
	case session < ttl:
		l.Warn("session",
			"raise maxSessionTimeout on the servers (and the URL's timeout), or take locks with a shorter TTL",
			"the session lasts %v, less than the TTL of %v: a holder that is paused or cut off for %v loses its locks",
			session, ttl, d.trusted())
	case session > 2*ttl:
		l.Warn("session", "lower the URL's timeout, or minSessionTimeout on the servers if that is what keeps it up",
			"the session lasts %v, far longer than the TTL of %v: for so long the locks of a dead process stay taken",
			session, ttl)
	default:
		l.Fine("session", "the session lasts %v", session)
	}
	return l
}
