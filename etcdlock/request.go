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

const (
	minTimeout = 2 * time.Second        // of a request, even if its TTL is shorter
	hedgeDelay = 250 * time.Millisecond // before a request is also sent to another member
	maxHedged  = 10                     // copies of one request that are in flight at once
	retryDelay = 250 * time.Millisecond // between the driver's own retries
)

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

// send sends an idempotent request. If the cluster has several members and one is slow, unreachable or without a
// leader, a copy goes to the next. inFlight reports that a copy may still be applied, whatever the result is. The
// error is marked as not applied only if no copy was applied or is in flight.
func send[T response](ctx context.Context, d *Driver, request func(context.Context) (T, error)) (resp T, inFlight bool,
	err error) {
	if ctx.Err() != nil {
		return resp, false, outcome.NotApplied(translate(ctx, ctx.Err()))
	}
	if err := d.checkUsable(); err != nil {
		return resp, false, err
	}
	checked := func(ctx context.Context) (T, error) { return fromFirstCluster(ctx, d, request) }
	if members := len(d.client.Endpoints()); members > 1 {
		return sendHedged(ctx, hedging{members, hedgeDelay, d.translate}, checked)
	}
	resp, err = checked(ctx)
	err = d.translate(ctx, err)
	return resp, mayBeInFlight(err), err
}

// hedging says how sendHedged sends the copies of a request.
type hedging struct {
	members   int
	delay     time.Duration // before the second copy
	translate func(context.Context, error) error
}

func sendHedged[T any](ctx context.Context, h hedging, request func(context.Context) (T, error)) (
	resp T, inFlight bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		resp T
		err  error
	}
	results := make(chan result, maxHedged)
	delay := h.delay
	next := time.NewTimer(0)
	defer next.Stop()
	for sent, pending := 0, 0; ; {
		select {
		case <-next.C:
			if pending < maxHedged {
				sent++
				pending++
				go func() {
					resp, err := request(ctx)
					results <- result{resp, err}
				}()
			}
			next.Reset(delay)
			delay += delay / 2 // the whole cluster may be slow
		case r := <-results:
			pending--
			if r.err == nil {
				return r.resp, inFlight || pending > 0, nil
			}
			failed := h.translate(ctx, r.err)
			if err == nil || notApplied(err) {
				err = failed
			}
			inFlight = inFlight || mayBeInFlight(failed)
			switch retry := tryAnotherMember(r.err); {
			case retry && sent < h.members:
				next.Reset(0)
			case retry && sent < 2*h.members: // all have refused once, but a leader may be elected soon
			case pending == 0:
				return resp, inFlight, err
			}
		case <-ctx.Done():
			if err == nil || (notApplied(err) && pending > 0) {
				err = h.translate(ctx, ctx.Err())
			}
			return resp, inFlight || pending > 0, err
		}
	}
}

// translate is the function translate, but says so if there was no connection.
func (d *Driver) translate(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && d.client.ActiveConnection().GetState() != connectivity.Ready {
		return outcome.Unknown(fmt.Errorf("etcd: no member can be reached: %w", context.Cause(ctx)))
	}
	return translate(ctx, err)
}
