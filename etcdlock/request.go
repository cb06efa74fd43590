package etcdlock

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"

	"github.com/pawl-lock/pawl/internal/outcome"
)

// minTimeout is the timeout of a request whose TTL is shorter.
const minTimeout = 2 * time.Second

// withTimeout returns the context of a call. It ends with ctx, with the driver, and after timeout. A member without a
// leader refuses requests that are sent with it.
func (d *Driver) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := d.life.WithTimeout(clientv3.WithRequireLeader(ctx), max(timeout, minTimeout))
	return hiddenDeadline{ctx}, cancel
}

// hiddenDeadline keeps gRPC from sending the deadline, for which the server would set a timer of its own. It learns of
// the cancellation anyway.
type hiddenDeadline struct{ context.Context }

func (hiddenDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

type response interface{ GetHeader() *pb.ResponseHeader }

// sendOptions say how send treats a request.
type sendOptions struct {
	writes     bool            // it needs a commit
	persists   bool            // it is retried during an election even if there is only one endpoint
	callerLeft <-chan struct{} // closed when its caller has left; may be nil
}

// send sends an idempotent request. If the cluster has several members and one is slow, unreachable or without a
// leader, a copy goes to the next. inFlight reports that a copy may still be applied, whatever the result is. The
// error is marked as not applied only if no copy was applied or is in flight.
//
// request must not retry by itself, so it uses none of the client library's Retry clients.
func send[T response](ctx context.Context, d *Driver, o sendOptions, request func(context.Context) (T, error)) (
	resp T, inFlight bool, err error) {
	if ctx.Err() != nil {
		return resp, false, outcome.NotApplied(translate(ctx, ctx.Err()))
	}
	if err := d.checkUsable(); err != nil {
		return resp, false, err
	}
	checked := func(ctx context.Context) (T, error) { return fromFirstCluster(ctx, d, request) }
	if members := len(d.client.Endpoints()); members > 1 || o.persists {
		return sendHedged(ctx, d.hedging(ctx, o, members), checked)
	}
	resp, err = checked(ctx)
	err = d.translate(ctx, err)
	return resp, mayBeInFlight(err), err
}

// hedging returns how the copies of a request are sent.
func (d *Driver) hedging(ctx context.Context, o sendOptions, members int) hedging {
	h := hedging{members: members, maxPending: maxHedged, delay: hedgeDelay, retryFor: electionTime(members),
		callerLeft: o.callerLeft, translate: d.translate}
	if members == 1 {
		h.maxPending = 1
	}
	switch {
	case isRenewal(ctx): // Leases depend on it, so it needs no budget.
	case o.writes:
		h.budget = &d.writeBudget
	default:
		h.budget = &d.readBudget
	}
	return h
}

// renewalKey identifies the context of a renewal.
type renewalKey struct{}

func asRenewal(ctx context.Context) context.Context {
	return context.WithValue(ctx, renewalKey{}, true)
}

func isRenewal(ctx context.Context) bool { return ctx.Value(renewalKey{}) != nil }

// translate is the function translate, but says so if there was no connection.
func (d *Driver) translate(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && d.client.ActiveConnection().GetState() != connectivity.Ready {
		return outcome.Unknown(fmt.Errorf("etcd: no member can be reached: %w", context.Cause(ctx)))
	}
	return translate(ctx, err)
}
