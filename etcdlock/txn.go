package etcdlock

import (
	"context"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

type (
	compare = *pb.Compare
	op      = *pb.RequestOp
)

// maxTxnOps limits the operations of one transaction. Servers accept 128 by default, nested ones included.
const maxTxnOps = 100

// txn sends an idempotent transaction. inFlight is that of send.
func (d *Driver) txn(ctx context.Context, when []compare, then, otherwise []op) (resp *pb.TxnResponse, inFlight bool,
	err error) {
	r := &pb.TxnRequest{Compare: when, Success: then, Failure: otherwise}
	o := sendOptions{writes: slices.ContainsFunc(then, isWrite) || slices.ContainsFunc(otherwise, isWrite)}
	return send(ctx, d, o, func(ctx context.Context) (*pb.TxnResponse, error) {
		return d.kv.Txn(ctx, r, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	})
}

// isWrite is true for a nested transaction too: the driver nests only writes.
func isWrite(o op) bool { return o.GetRequestRange() == nil }

// createdAt is true if a key was created at rev, or, for 0, does not exist.
func createdAt(key string, rev int64) compare {
	return &pb.Compare{Target: pb.Compare_CREATE, Key: []byte(key),
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: rev}}
}

// unchanged is true if an entry's key is as it was read.
func unchanged(e *entry) compare {
	return &pb.Compare{Target: pb.Compare_MOD, Key: []byte(e.key),
		TargetUnion: &pb.Compare_ModRevision{ModRevision: e.modRev}}
}

// attachedTo is true if a key is attached to a lease.
func attachedTo(key string, leaseID int64) compare {
	return &pb.Compare{Target: pb.Compare_LEASE, Key: []byte(key), TargetUnion: &pb.Compare_Lease{Lease: leaseID}}
}

func putRequestOp(r *pb.PutRequest) op {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func putOp(key, value string, l *lease) op {
	return putRequestOp(&pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: l.id})
}

// attachOp attaches a key to another lease and keeps its value.
func attachOp(key string, l *lease) op {
	return putRequestOp(&pb.PutRequest{Key: []byte(key), Lease: l.id, IgnoreValue: true})
}

// updateOp changes the value of a key that was created at rev, and keeps its lease.
func updateOp(key string, rev int64, value string) op {
	put := putRequestOp(&pb.PutRequest{Key: []byte(key), Value: []byte(value), IgnoreLease: true})
	return txnOp([]compare{createdAt(key, rev)}, []op{put}, nil)
}

// txnOp is a nested transaction.
func txnOp(when []compare, then, otherwise []op) op {
	r := &pb.TxnRequest{Compare: when, Success: then, Failure: otherwise}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

func deleteOp(key string) op {
	r := &pb.DeleteRangeRequest{Key: []byte(key)}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func rangeOp(r *pb.RangeRequest) op {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func getOp(key string) op { return rangeOp(&pb.RangeRequest{Key: []byte(key)}) }

// existsOp reads a key without its value and, in etcd 3.7, without its lease. It also makes a transaction linearizable:
// one that only compares may be answered by a member that lags behind.
func existsOp(key string) op { return rangeOp(&pb.RangeRequest{Key: []byte(key), KeysOnly: true}) }
