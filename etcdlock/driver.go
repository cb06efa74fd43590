package etcdlock

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// Options change how a Driver uses its cluster. The zero value, like nil, is the default.
type Options struct {
	// Prefix is put before every name, as it is: a namespace such as "locks/", at most 1024 bytes. By default there is
	// none, so that another client sees exactly the name that pawl was given. All keys of the driver begin with it.
	Prefix string

	// PeerToken numbers mutexes (Exclusive and Fair) by the revision that etcdctl lock exports as ETCD_LOCK_REV and
	// that concurrency.Mutex has in its header, and leaders by the revision that concurrency.Election calls Rev: one
	// token a hold, without local hand-off. By default the token is the create revision of the hold's key, times 256.
	// The two have no common order, so all clients of a name must agree; a name that is in use the other way is
	// ErrMismatch.
	PeerToken bool
}

// Driver keeps locks in an etcd cluster, with the keys of etcd's own package concurrency. It is safe for concurrent
// use.
type Driver struct {
	client  *clientv3.Client
	own     bool // Open made the client
	opts    Options
	kv      pb.KVClient
	leases  pb.LeaseClient
	beats   chan beatStream // idle ones
	watches *watches
	cluster atomic.Uint64 // the ID of the first cluster that answered
	life    *task.Life

	mu     sync.Mutex
	places map[string]*place  // by hold ID: all that have a lease
	spare  map[int64][]*lease // without a key, by the seconds they were asked for; the last was used last
}

var (
	_ driver.Driver    = (*Driver)(nil)
	_ driver.Inspector = (*Driver)(nil)
	_ driver.Watcher   = (*Driver)(nil)
	_ driver.Resizer   = (*Driver)(nil)
	_ driver.Named     = (*Driver)(nil)
)

// New makes a driver over a client, which stays the caller's: Close leaves it as it is. New does no I/O; a bad option
// is returned by the first call. The driver uses the client's connection and login. It does not see a KV, Lease or
// Watcher that the caller has put into the client, such as those of package namespace: use Options.Prefix.
func New(client *clientv3.Client, opts *Options) *Driver {
	d := &Driver{client: client, beats: make(chan beatStream, 4),
		places: map[string]*place{}, spare: map[int64][]*lease{}}
	d.life = task.NewLife(clientv3.WithRequireLeader(context.Background()))
	d.opts = *cmp.Or(opts, &Options{})
	switch {
	case client == nil || client.ActiveConnection() == nil:
		d.life.Bad = invalid("the client is nil or was not made by clientv3.New")
		return d
	case len(d.opts.Prefix) > 1024:
		d.life.Bad = invalid("Options.Prefix has %d bytes, at most 1024 are allowed", len(d.opts.Prefix))
	}
	d.kv, d.leases = clientv3.RetryKVClient(client), clientv3.RetryLeaseClient(client)
	d.watches = &watches{d: d, client: pb.NewWatchClient(client.ActiveConnection()), kick: make(chan struct{}, 1),
		all: map[int64]*watch{}}
	return d
}

// Close stops what the driver started, and the client if Open made it. It releases no hold: each runs out with its
// lease. Close waits for what is under way, which it cuts short; it takes at most about a second when the cluster does
// not answer.
func (d *Driver) Close() error {
	if !d.life.End() {
		return nil
	}
	d.mu.Lock()
	spare := slices.Concat(slices.Collect(maps.Values(d.spare))...)
	d.spare = map[int64][]*lease{}
	d.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(d.life), time.Second)
	defer cancel()
	task.Each(spare, len(spare), func(_ int, l *lease) { d.leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: l.id}) })
	d.life.Wait()
	if d.own {
		d.client.Close()
	}
	return nil
}

// Store names the members that the client was given, in order, and the prefix. Processes that were given different
// members of one cluster name it differently.
func (d *Driver) Store() string {
	if d.life.Bad != nil {
		return "etcd"
	}
	var hosts []string
	for _, e := range d.client.Endpoints() {
		if _, rest, ok := strings.Cut(e, "://"); ok {
			e = rest
		}
		hosts = append(hosts, e)
	}
	slices.Sort(hosts)
	return "etcd " + strings.Join(slices.Compact(hosts), ",") + " " + d.opts.Prefix
}

// Enter makes a place. It does no I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if err := cmp.Or(d.life.Ready(ctx), r.Check()); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.places[r.ID]; p != nil && p.r.Name == r.Name { // the same request again is the same place
		return p, nil
	}
	return newPlace(d, r), nil
}

func (d *Driver) base(name string) string { return d.opts.Prefix + name }
