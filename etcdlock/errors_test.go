package etcdlock

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
)

func TestOutcomeOfARequest(t *testing.T) {
	for _, c := range []struct {
		err       error
		want      outcome.Outcome
		inFlight  bool
		permanent bool
	}{
		{err: rpctypes.ErrGRPCLeaseNotFound, want: outcome.IsNotApplied},
		{err: rpctypes.ErrGRPCNoLeader, want: outcome.IsNotApplied},
		{err: rpctypes.ErrGRPCPermissionDenied, want: outcome.IsNotApplied, permanent: true},
		{err: rpctypes.ErrGRPCRequestTooLarge, want: outcome.IsNotApplied, permanent: true},
		{err: status.Error(codes.Unimplemented, "unknown service"), want: outcome.IsNotApplied},
		{err: status.Error(codes.Unavailable, "transport: Error while dialing: dial tcp: lookup etcd-tls: i/o timeout"),
			want: outcome.IsNotApplied},
		{err: status.Error(codes.Unavailable, "error reading server preface: remote error: tls: bad certificate"),
			want: outcome.IsNotApplied, permanent: true},
		{err: status.Error(codes.Unavailable, "transport: authentication handshake failed: remote error: tls: internal error"),
			want: outcome.IsNotApplied},
		{err: rpctypes.ErrGRPCNoSpace, want: outcome.IsUnknown},
		{err: rpctypes.ErrGRPCTimeout, want: outcome.IsUnknown, inFlight: true},
		{err: rpctypes.ErrGRPCLeaderChanged, want: outcome.IsUnknown, inFlight: true},
		{err: status.Error(codes.Unavailable, "error reading from server: tls: bad record MAC"), want: outcome.IsUnknown,
			inFlight: true},
	} {
		err := translate(t.Context(), c.err)
		if outcome.Of(err) != c.want || mayBeInFlight(err) != c.inFlight || driverkit.Permanent(err) != c.permanent {
			t.Errorf("VIOLATION: %v: outcome %d, in flight %v, permanent %v; want %+v", err, outcome.Of(err),
				mayBeInFlight(err), driverkit.Permanent(err), c)
		}
	}
}

func TestCauseOfACancellationIsNoOutcome(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(fmt.Errorf("another lock: %w, %w", driver.ErrHeld, driver.ErrNotDone))
	if err := translate(ctx, ctx.Err()); driver.Certain(err) || !mayBeInFlight(err) {
		t.Errorf("VIOLATION: a cancelled request counts as not applied: %v", err)
	}
}

func TestRefusedRequestOfANewContenderNeedsACleanup(t *testing.T) {
	refused := translate(t.Context(), rpctypes.ErrGRPCNoLeader)
	c := &contender{lease: &lease{}}
	if err := c.withOutcome(refused); driver.Certain(err) || errors.Is(err, driver.ErrNotDone) {
		t.Errorf("VIOLATION: the client would not delete a key that an earlier request has created: %v", err)
	}
	c.state = stateWaiting
	if err := c.withOutcome(translate(t.Context(), rpctypes.ErrGRPCTimeout)); !driver.Certain(err) {
		t.Errorf("a waiter loses its position after %v", err)
	}
}
