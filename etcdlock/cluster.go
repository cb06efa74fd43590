package etcdlock

// This file keeps a driver with the cluster of its first response, because the revisions and locks of another are
// unrelated. A response from another cluster comes either from a stray endpoint, or from a cluster that has replaced the
// first, as after a restore. Only the second case is permanent, so the driver then searches for the first cluster.

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/connectivity"

	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	replacedAfter  = 20 * time.Second // of a search without a response from the first cluster
	searchInterval = time.Second
)

// firstCluster is the cluster of the driver's first response.
type firstCluster struct {
	id        atomic.Uint64
	missing   atomic.Pointer[absence] // nil: it has sent the latest response
	searching atomic.Bool
}

// absence is a time in which only other clusters respond.
type absence struct {
	since     time.Time
	successor atomic.Uint64 // the ID of a cluster that has responded after replacedAfter; 0: none
}

// fromFirstCluster sends a request, and refuses a response from another cluster. It repeats a renewal then, so that a stray
// endpoint costs no lease. Other requests fail, because another process may have taken the other cluster for the first.
func fromFirstCluster[T response](ctx context.Context, d *Driver, request func(context.Context) (T, error)) (T, error) {
	for sent := 1; ; sent++ {
		resp, err := request(ctx)
		if err != nil {
			return resp, err
		}
		err = d.checkCluster(resp.GetHeader().GetClusterId())
		if err == nil || !isRenewal(ctx) || sent > len(d.client.Endpoints()) {
			return resp, err
		}
	}
}

// checkCluster refuses a response from another cluster than the first.
func (d *Driver) checkCluster(id uint64) error {
	if id == 0 {
		return nil
	}
	c := &d.cluster
	c.id.CompareAndSwap(0, id)
	if id == c.id.Load() {
		c.missing.Store(nil)
		return nil
	}
	c.missing.CompareAndSwap(nil, &absence{since: time.Now()})
	if a := c.missing.Load(); a != nil && time.Since(a.since) >= replacedAfter {
		a.successor.Store(id)
	}
	if c.searching.CompareAndSwap(false, true) {
		d.life.Go(d.searchFirstCluster)
	}
	return fmt.Errorf("the endpoints belong to different clusters, or the cluster was recreated: "+
		"this response comes from %x, earlier ones from %x", id, c.id.Load())
}

// searchFirstCluster sends requests to the endpoints whenever the first cluster is missing, until the driver is closed.
func (d *Driver) searchFirstCluster() {
	members := pb.NewClusterClient(d.client.ActiveConnection())
	probe := func(int, string) { // gRPC uses the endpoints in turn.
		// A member responds to this request even without a leader, and it needs no permission.
		ctx, cancel := d.life.WithTimeout(context.Background(), minTimeout)
		defer cancel()
		r, _ := members.MemberList(ctx, &pb.MemberListRequest{})
		d.checkCluster(r.GetHeader().GetClusterId())
	}
	for task.Sleep(d.life, searchInterval) {
		if d.cluster.missing.Load() != nil {
			endpoints := d.client.Endpoints()
			task.Each(endpoints, len(endpoints), probe)
		}
	}
}

// checkUsable returns a permanent error if no request can succeed any more.
func (d *Driver) checkUsable() error {
	if a := d.cluster.missing.Load(); a != nil && a.successor.Load() != 0 {
		return outcome.NotApplied(invalid("the cluster %x no longer responds, and %x does in its place, as after a "+
			"restore: restart this process", d.cluster.id.Load(), a.successor.Load()))
	}
	if d.life.Err() == nil && d.client.ActiveConnection().GetState() == connectivity.Shutdown {
		return outcome.NotApplied(invalid("the etcd client was closed: keep it open for as long as the driver, and " +
			"restart this process"))
	}
	return nil
}
