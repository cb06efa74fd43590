package etcdlock

import (
	"context"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

const (
	minLimit = 2 * time.Second        // bounds a request even if its TTL is shorter
	silence  = 250 * time.Millisecond // how long a member may take before another one is asked too
	copies   = 10                     // of one request, at most, are under way at once
)

// bound makes the context of a call: it ends with ctx, with the driver, and when limit is over. A member without a
// leader refuses what is asked with it.
func (d *Driver) bound(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, stop := d.life.Bound(clientv3.WithRequireLeader(ctx), max(limit, minLimit))
	return untimed{ctx}, stop
}

// untimed keeps a deadline from the server, which would only set a timer of its own: the end of a request is told to it
// anyway.
type untimed struct{ context.Context }

func (untimed) Deadline() (time.Time, bool) { return time.Time{}, false }

// answer is what each answer of the cluster is.
type answer interface{ GetHeader() *pb.ResponseHeader }

// ask sends a request that may arrive twice without harm. Where the cluster has several members and one is silent,
// breaks off or has no leader, a copy goes to the next one. late says that a copy may still be on its way, whatever the
// answer.
func ask[T answer](ctx context.Context, d *Driver, send func(context.Context) (T, error)) (resp T, late bool,
	err error) {
	if ctx.Err() != nil {
		return resp, false, undone(translate(ctx, ctx.Err()))
	}
	once := func(ctx context.Context) (T, error) {
		resp, err := send(ctx)
		if err == nil {
			err = d.sameCluster(resp.GetHeader().GetClusterId())
		}
		return resp, err
	}
	members := len(d.client.Endpoints())
	if members < 2 {
		resp, err = once(ctx)
		err = d.translate(ctx, err)
		return resp, err != nil && !certain(err), err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		resp T
		err  error
	}
	results := make(chan result, copies)
	wait := silence
	next := time.NewTimer(0)
	defer next.Stop()
	for sent, out := 0, 0; ; {
		select {
		case <-next.C:
			if out < copies {
				sent++
				out++
				go func() {
					resp, err := once(ctx)
					results <- result{resp, err}
				}()
			}
			next.Reset(wait)
			wait += wait / 2 // the cluster may just be slow
		case r := <-results:
			out--
			if r.err == nil {
				return r.resp, late || out > 0, nil
			}
			if err == nil || certain(err) {
				err = d.translate(ctx, r.err)
			}
			late = late || !certain(err)
			switch again := elsewhere(r.err); {
			case again && sent < members:
				next.Reset(0)
			case again && sent < 2*members: // all were asked: there may be a leader soon
			case out == 0:
				return resp, late, err
			}
		case <-ctx.Done():
			if err == nil || certain(err) && out > 0 {
				err = d.translate(ctx, ctx.Err())
			}
			return resp, late || out > 0, err
		}
	}
}

// translate is translate for a driver, which knows whether there was a connection.
func (d *Driver) translate(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && d.client.ActiveConnection().GetState() != connectivity.Ready {
		return fmt.Errorf("etcd: no member can be reached: %w", context.Cause(ctx))
	}
	return translate(ctx, err)
}

// sameCluster refuses an answer of a cluster other than the first that answered: its revisions, and so its locks, have
// nothing to do with those.
func (d *Driver) sameCluster(id uint64) error {
	if id == 0 || d.cluster.CompareAndSwap(0, id) {
		return nil
	}
	if was := d.cluster.Load(); was != id {
		return fmt.Errorf("the endpoints belong to different clusters, or the cluster was made anew: "+
			"this answer comes from %x, earlier ones from %x", id, was)
	}
	return nil
}

type (
	cond = *pb.Compare
	op   = *pb.RequestOp
)

// txn sends one transaction that may arrive twice without harm. late is that of ask.
func (d *Driver) txn(ctx context.Context, cond []cond, then, otherwise []op) (resp *pb.TxnResponse, late bool,
	err error) {
	r := &pb.TxnRequest{Compare: cond, Success: then, Failure: otherwise}
	return ask(ctx, d, func(ctx context.Context) (*pb.TxnResponse, error) {
		return d.kv.Txn(ctx, r, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	})
}

// perTxn is how many operations one transaction has at most: servers take 128, and count nested ones with them.
const perTxn = 100

// created holds if a key was created at rev; 0: if it is not there.
func created(key string, rev int64) []cond {
	return []cond{{Target: pb.Compare_CREATE, Key: []byte(key),
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: rev}}}
}

// attachedTo holds if a key is attached to a lease.
func attachedTo(key string, leaseID int64) cond {
	return &pb.Compare{Target: pb.Compare_LEASE, Key: []byte(key), TargetUnion: &pb.Compare_Lease{Lease: leaseID}}
}

// vacant holds if a name has no contender.
func vacant(base string) []cond {
	c := created(first(base), 0)
	c[0].RangeEnd = []byte(last(base))
	return c
}

func putOp(r *pb.PutRequest) op {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func put(key, value string, l *lease) op {
	return putOp(&pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: l.id})
}

// relet lets a key live by another lease, and leaves its value.
func relet(key string, l *lease) op {
	return putOp(&pb.PutRequest{Key: []byte(key), Lease: l.id, IgnoreValue: true})
}

// rewrite changes the value of a key, and leaves its lease.
func rewrite(key, value string) op {
	return putOp(&pb.PutRequest{Key: []byte(key), Value: []byte(value), IgnoreLease: true})
}

// nested is a transaction in a transaction.
func nested(cond []cond, then, otherwise []op) op {
	r := &pb.TxnRequest{Compare: cond, Success: then, Failure: otherwise}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

func del(key string) op {
	r := &pb.DeleteRangeRequest{Key: []byte(key)}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func read(r *pb.RangeRequest) op {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

// readLine reads the contenders of a name.
func readLine(base string) op {
	return read(&pb.RangeRequest{Key: []byte(first(base)), RangeEnd: []byte(last(base))})
}

// line makes a queue of the answer to readLine, the last part of a transaction.
func line(base string, r *pb.TxnResponse) *queue {
	q := newQueue(contenders(base, r.Responses[len(r.Responses)-1].GetResponseRange().GetKvs()))
	q.rev = r.Header.GetRevision()
	return q
}

// look reads the queue of a name.
func (d *Driver) look(ctx context.Context, base string) (*queue, error) {
	r, _, err := d.txn(ctx, nil, []op{readLine(base)}, nil)
	if err != nil {
		return nil, err
	}
	return line(base, r), nil
}
