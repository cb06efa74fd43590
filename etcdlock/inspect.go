package etcdlock

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// heldBy shows a contender. What has no ID of pawl's (another client, a name that stays taken after its hold) gets one
// that Release understands, and no token.
func heldBy(name string, q *queue, c *contender) driver.HeldBy {
	h := driver.HeldBy{Hold: driver.Hold{Kind: c.kind(), Name: name, ID: q.idOf(c), Token: c.token(),
		Permits: c.permits}}
	if h.ID != c.id {
		h.Token = 0
	}
	if c.note != nil {
		h.Who = c.note.Holder
	}
	if c.form == formLeader || c.form == formTerm {
		h.Value = c.value
	}
	if c.attached == 0 {
		h.Remaining = -1 // such a key ends by hand only
	}
	return h
}

// doneError shows what a Once left.
func (d *Driver) doneError(ctx context.Context, c *contender) error {
	e := &driver.DoneError{Value: c.value, Remaining: time.Millisecond}
	if len(e.Value) == 0 {
		e.Value = nil
	}
	if left, _, err := d.left(ctx, c.attached); err == nil {
		e.Remaining = max(left, e.Remaining)
	}
	return e
}

// left returns what a lease has left and was granted.
func (d *Driver) left(ctx context.Context, lease int64) (left, granted time.Duration, err error) {
	r, _, err := ask(ctx, d, func(ctx context.Context) (*pb.LeaseTimeToLiveResponse, error) {
		return d.leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease})
	})
	if err != nil {
		return 0, 0, err
	}
	return max(time.Duration(r.TTL)*time.Second, 0), time.Duration(r.GrantedTTL) * time.Second, nil
}

// record shows a queue. It asks for the time of each lease, a few at once.
func (d *Driver) record(ctx context.Context, name string, q *queue) (driver.Record, error) {
	r := driver.Record{Name: name}
	r.Limit, _ = q.limit()
	var leases []int64
	for i, holds := range q.holders() {
		c := &q.line[i]
		h := heldBy(name, q, c)
		switch {
		case holds:
			r.Holds = append(r.Holds, h)
			leases = append(leases, c.attached)
		case len(r.Line) < driver.MaxLine:
			r.Line = append(r.Line, driver.Waiter{ID: h.ID, Who: h.Who})
		}
	}
	r.Waiters = len(q.line) - len(r.Holds)
	errs := make([]error, len(r.Holds))
	task.Each(leases, 16, func(i int, lease int64) {
		if h := &r.Holds[i]; h.Remaining == 0 {
			h.Remaining, h.TTL, errs[i] = d.left(ctx, lease)
		}
	})
	return r, errors.Join(errs...)
}

// Inspect says what the store knows of a name. Contenders of other clients are shown too, with an ID that Release
// understands. The remaining time is the lease's.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r := driver.Record{Name: name}
	if err := d.life.Ready(ctx); err != nil {
		return r, err
	}
	ctx, stop := d.bound(ctx, inspectLimit)
	defer stop()
	q, err := d.look(ctx, d.base(name))
	if err != nil {
		return r, err
	}
	return d.record(ctx, name, q)
}

const (
	inspectLimit = 30 * time.Second
	page         = 1000
)

// List yields the names in use. It reads every key that begins with the prefix, locks or not, page by page, and is no
// snapshot. A key of another client counts only if it is named after its own lease, as a lock's is.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	var all map[string][]*mvccpb.KeyValue
	return task.List(func() (names []string, err error) {
		all = map[string][]*mvccpb.KeyValue{}
		from, end := cmp.Or(d.base(prefix), "\x00"), clientv3.GetPrefixRangeEnd(d.base(prefix))
		for err = d.life.Ready(ctx); err == nil && from != ""; {
			from, err = d.page(ctx, from, end, all)
		}
		for _, base := range slices.Sorted(maps.Keys(all)) {
			if name, ok := strings.CutPrefix(base, d.opts.Prefix); ok && name != "" && strings.HasPrefix(name, prefix) {
				names = append(names, name)
			}
		}
		return names, err
	}, func(name string) (driver.Record, error) {
		ctx, stop := d.bound(ctx, inspectLimit)
		defer stop()
		return d.record(ctx, name, newQueue(contenders(d.base(name), all[d.base(name)])))
	})
}

// page reads some keys, and returns where to go on.
func (d *Driver) page(ctx context.Context, from, end string, all map[string][]*mvccpb.KeyValue) (string, error) {
	ctx, stop := d.bound(ctx, inspectLimit)
	defer stop()
	keys := read(&pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(end), Limit: page})
	txn, _, err := d.txn(ctx, nil, []op{keys}, nil)
	if err != nil {
		return "", err
	}
	r := txn.Responses[0].GetResponseRange()
	for _, kv := range r.Kvs {
		base, ok := split(string(kv.Key))
		if !ok {
			continue
		}
		if c, ok := parse(base, kv); ok && (c.form != formPlain || c.id != "" || plainKey(base, kv.Lease) == c.key) {
			all[base] = append(all[base], kv)
		}
	}
	if !r.More || len(r.Kvs) == 0 {
		return "", nil
	}
	return string(r.Kvs[len(r.Kvs)-1].Key) + "\x00", nil
}
