package etcdlock

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

var _ driver.ResultStore = (*Driver)(nil)

// Result returns the stored result of a Once, or driver.ErrNotHeld. The remaining time is that of its etcd lease,
// and negative for a key without one.
func (d *Driver) Result(ctx context.Context, name string) (driver.Result, error) {
	if err := cmp.Or(d.life.Ready(ctx), driver.CheckName(name)); err != nil {
		return driver.Result{}, err
	}
	ctx, cancel := d.withTimeout(ctx, inspectTimeout)
	defer cancel()
	q, err := d.readQueue(ctx, d.fullQuery(d.base(name)))
	if err != nil {
		return driver.Result{}, err
	}
	if q.result == nil {
		return driver.Result{}, driver.ErrNotHeld
	}

	r := driver.Result{Name: name, Value: q.result.value, Remaining: -1, Version: q.result.version()}
	if q.result.leaseID == 0 {
		return r, nil
	}

	remaining, _, err := d.leases.timeToLive(ctx, q.result.leaseID)
	if err != nil {
		return driver.Result{}, err
	}
	r.Remaining = max(remaining, time.Millisecond)
	return r, nil
}

// version identifies one write of a key.
func (e *entry) version() string { return e.suffix + "@" + strconv.FormatInt(e.modRev, 10) }

// ListResults yields the results whose names begin with prefix. It reads the keys below the prefix without their values,
// and then each result.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return driverkit.ListResults(ctx, func() ([]string, error) { return d.resultNames(ctx, prefix) },
		func(name string) (driver.Result, error) { return d.Result(ctx, name) })
}

func (d *Driver) resultNames(ctx context.Context, prefix string) ([]string, error) {
	if err := d.life.Ready(ctx); err != nil {
		return nil, err
	}

	var names []string
	from, end := cmp.Or(d.base(prefix), "\x00"), clientv3.GetPrefixRangeEnd(d.base(prefix))
	for {
		kvs, err := d.readKeys(ctx, from, end)
		if err != nil {
			return nil, err
		}

		for _, kv := range kvs {
			base, _ := baseOf(string(kv.Key))
			e, ok := parseEntry(base, kv)
			if ok && e.form == formResult && len(base) > len(d.opts.Prefix) && strings.HasPrefix(base, d.base(prefix)) {
				names = append(names, base[len(d.opts.Prefix):])
			}
		}

		if len(kvs) < keysPageSize {
			slices.Sort(names)
			return slices.Compact(names), nil // a result that was replaced meanwhile may be on two pages
		}
		from = string(kvs[len(kvs)-1].Key) + "\x00"
	}
}

// readKeys reads one page of keys without their values.
func (d *Driver) readKeys(ctx context.Context, from, end string) ([]*mvccpb.KeyValue, error) {
	ctx, cancel := d.withTimeout(ctx, inspectTimeout)
	defer cancel()
	page := rangeOp(&pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(end), Limit: keysPageSize, KeysOnly: true})
	resp, _, err := d.txn(ctx, nil, []op{page}, nil)
	if err != nil {
		return nil, err
	}
	callctx.ReportProgress(ctx)
	return resp.Responses[0].GetResponseRange().GetKvs(), nil
}

// DeleteResult deletes the key of r if it is unchanged, and then revokes its lease if pawl granted that. Otherwise it
// returns driver.ErrNotHeld.
func (d *Driver) DeleteResult(ctx context.Context, r driver.Result) error {
	if err := cmp.Or(d.life.Ready(ctx), driver.CheckName(r.Name)); err != nil {
		return err
	}
	ctx, cancel := d.withTimeout(ctx, inspectTimeout)
	defer cancel()
	q, err := d.readQueue(ctx, d.fullQuery(d.base(r.Name)))
	if err != nil {
		return err
	}
	if q.result == nil || q.result.version() != r.Version {
		return driver.ErrNotHeld
	}
	resp, inFlight, err := d.txn(ctx, []compare{unchanged(q.result)}, []op{deleteOp(q.result.key)}, nil)
	if err != nil {
		return err
	}
	if !resp.Succeeded && !inFlight { // otherwise another copy may have been applied first
		return driver.ErrNotHeld
	}
	d.revokeLeaseOf(ctx, q.result)
	return nil
}

// revokeLeaseOf revokes the lease of a result that is gone. In every stored format that lease has no other key. It keeps
// a lease that somebody else has attached the result to, since a revocation deletes all keys of a lease.
func (d *Driver) revokeLeaseOf(ctx context.Context, result *entry) {
	if result.namesItsLease() {
		d.revokeUnused(ctx, &lease{id: result.leaseID, ttl: time.Hour}) // The TTL only limits the retries.
	}
}

// revokeUnused revokes a lease at once, because the process may be about to exit, or else in the background.
func (d *Driver) revokeUnused(ctx context.Context, l *lease) {
	if d.leases.revoke(ctx, l) != nil {
		d.leases.discard(l)
	}
}

// PutResult stores value as the result of name, unless the stored result is greater. The result gets a new lease, and
// that of the old one is revoked if pawl granted it.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if err := cmp.Or(d.life.Ready(ctx), driverkit.CheckPut(name, keep)); err != nil {
		return err
	}

	ctx, cancel := d.withTimeout(ctx, inspectTimeout)
	defer cancel()

	var unused *lease // no key has it or can still get it
	defer func() {
		if unused != nil {
			d.revokeUnused(ctx, unused)
		}
	}()

	for {
		q, err := d.readQueue(ctx, d.fullQuery(d.base(name)))
		switch {
		case err != nil:
			return err
		case q.result != nil && bytes.Compare(q.result.value, value) > 0:
			return nil
		case q.result == nil && len(q.entries) > 0:
			held := &driver.HeldError{By: heldBy(name, q, &q.entries[0]), Ahead: -1}
			return cmp.Or(checkKind(q.entries, driver.Once), error(held))
		}

		if unused == nil {
			l, err := d.leases.grant(ctx, min(keep, driver.MaxTTL))
			if err != nil {
				return err
			}
			unused = l
		}

		stored, err := d.swapResult(ctx, d.base(name), q, value, unused)
		if stored || unused.tainted.Load() {
			unused = nil
		}
		if stored || err != nil {
			return err
		}
	}
}

// swapResult stores a result under l if the name still has the result of q, or still has no key. If the outcome is
// unknown, l becomes tainted.
func (d *Driver) swapResult(ctx context.Context, base string, q *queue, value []byte, l *lease) (stored bool, err error) {
	key := formKey(base, l.id, formResult, driverkit.NewResultID())
	when := &pb.Compare{Target: pb.Compare_CREATE, Result: pb.Compare_LESS, Key: []byte(rangeStart(base)),
		RangeEnd: []byte(rangeEnd(base)), TargetUnion: &pb.Compare_CreateRevision{CreateRevision: q.rev + 1}}
	then := []op{putOp(key, string(value), l)}
	if q.result != nil {
		when = unchanged(q.result)
		then = append(then, deleteOp(q.result.key))
	}
	resp, inFlight, err := d.txn(ctx, []compare{when}, then, []op{existsOp(key)})
	if err != nil {
		l.tainted.Store(inFlight || errors.Is(err, errNoSpace))
		return false, err
	}
	stored = resp.Succeeded || len(resp.Responses[0].GetResponseRange().GetKvs()) > 0 // by an earlier copy
	if stored && q.result != nil {
		d.revokeLeaseOf(ctx, q.result)
	}
	return stored, nil
}
