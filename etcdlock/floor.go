package etcdlock

import (
	"bytes"
	"math"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// floor is a revision up to which every key in a name's range belongs to a nested name, so that requests can skip those
// keys. No range of keys separates "orders/<lease>" from "orders/17/<lease>", but create revisions do, once the keys
// have been read. A nil floor skips nothing.
//
// Create revisions only rise, so a floor stays true, unless the cluster is restored from a backup. Every request that
// relies on one therefore checks that its witness, a nested key created at that revision, still exists.
type floor struct {
	witness  string
	rev      int64
	fallback *floor // a lower floor whose witness is likely to live longer
}

// rangeAbove returns a request for the keys of a name's range that are above the floor.
func (f *floor) rangeAbove(base string) *pb.RangeRequest {
	r := &pb.RangeRequest{Key: []byte(rangeStart(base)), RangeEnd: []byte(rangeEnd(base))}
	if f != nil {
		r.MinCreateRevision = f.rev + 1
	}
	return r
}

// vacant is true if a name's range has no key above the floor.
func (f *floor) vacant(base string) []compare {
	c := createdAt(rangeStart(base), 0)
	c.RangeEnd = []byte(rangeEnd(base))
	if f == nil {
		return []compare{c}
	}
	c.Result, c.TargetUnion = pb.Compare_LESS, &pb.Compare_CreateRevision{CreateRevision: f.rev + 1}
	return []compare{createdAt(f.witness, f.rev), c}
}

// witnessOps returns the read whose response floorCache.verify expects.
func (f *floor) witnessOps() []op {
	if f == nil {
		return nil
	}
	return []op{existsOp(f.witness)}
}

// maxFloors bounds a floorCache. It is emptied when it is full.
const maxFloors = 1024

// floorCache has the floors of names that have nested names, by base. The zero value is empty.
type floorCache struct {
	mu     sync.Mutex
	byBase map[string]*floor
}

func (c *floorCache) get(base string) *floor {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byBase[base]
}

// replace changes the floor of a name unless another request already has.
func (c *floorCache) replace(base string, old, f *floor) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.byBase[base] != old:
	case f == nil:
		delete(c.byBase, base)
	case c.byBase == nil || old == nil && len(c.byBase) >= maxFloors:
		c.byBase = map[string]*floor{base: f}
	default:
		c.byBase[base] = f
	}
}

// verify consumes the response to f.witnessOps. If the witness is gone, it lowers the floor and returns false.
func (c *floorCache) verify(base string, f *floor, responses []*pb.ResponseOp) (rest []*pb.ResponseOp, ok bool) {
	if f == nil {
		return responses, true
	}
	if kvs := responses[0].GetResponseRange().GetKvs(); len(kvs) == 0 || kvs[0].CreateRevision != f.rev {
		c.replace(base, f, f.fallback)
		return nil, false
	}
	return responses[1:], true
}

// raise moves a floor as high as kvs allow, which must be all keys above it.
func (c *floorCache) raise(base string, old *floor, kvs []*mvccpb.KeyValue) {
	oldestOwn := int64(math.MaxInt64)
	for _, kv := range kvs {
		if belongsTo(base, kv.Key) {
			oldestOwn = min(oldestOwn, kv.CreateRevision)
		}
	}
	var newest, newestResult *mvccpb.KeyValue
	for _, kv := range kvs {
		if kv.CreateRevision >= oldestOwn {
			continue
		}
		if newest == nil || kv.CreateRevision > newest.CreateRevision {
			newest = kv
		}
		last := kv.Key[bytes.LastIndexByte(kv.Key, '/')+1:]
		if len(last) > 0 && last[0] == formResult &&
			(newestResult == nil || kv.CreateRevision > newestResult.CreateRevision) {
			newestResult = kv
		}
	}
	if newest == nil {
		return
	}
	// The newest key is often that of a lock which is about to be released. Results and older witnesses live longer.
	f := &floor{witness: string(newest.Key), rev: newest.CreateRevision, fallback: old}
	switch {
	case newestResult == newest:
		f.fallback = nil
	case newestResult != nil:
		f.fallback = &floor{witness: string(newestResult.Key), rev: newestResult.CreateRevision}
	case old != nil && old.fallback != nil:
		f.fallback = old.fallback
	}
	c.replace(base, old, f)
}
