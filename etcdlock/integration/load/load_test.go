// Package load counts what pawl sends to an etcd cluster that is in trouble as a whole.
package load

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/status"

	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/loadtest"
)

func TestLoadLevelsOff(t *testing.T) {
	shared := etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr
	start := func(t *testing.T, m *loadtest.Model, f loadtest.Fault) (b loadtest.Backend) {
		members := []string{shared, shared, shared} // The model is the whole cluster's, so one server will do.
		if f == loadtest.Refusal {
			c := etcdtest.Start(t, etcdtest.Options{Members: 3, Cuttable: true})
			members = []string{c.Members[0].Addr, c.Members[1].Addr, c.Members[2].Addr}
			b.Refuse = func() func() { return loseQuorum(c) }
		}
		var relays loadtest.Relays
		var endpoints []string
		for _, addr := range members {
			endpoints = append(endpoints, relays.Add(t, addr, loadtest.ConnectionsOnly{Model: m}))
		}
		b.Disconnect = relays.Disconnect
		b.Open = func() loadtest.Client { return loadtest.Pawl(t, etcdlock.New(modelledClient(t, m, endpoints), nil)) }
		return b
	}
	// Refusals cost the most. A call has time for two attempts at three members, and the probes, cleanups and renewals
	// of the clients add up to 7 for each call. About 5 in all are usual.
	loadtest.Run(t, loadtest.Harness{Start: start, Requests: 13, Connections: 1})
}

// loseQuorum leaves all three members running, without a leader.
func loseQuorum(c *etcdtest.Cluster) (end func()) {
	c.Members[0].Cut()
	c.Members[1].Cut()
	return func() {
		c.Members[0].Heal()
		c.Members[1].Heal()
	}
}

// modelledClient returns a client whose unary requests and messages on streams pass through m, each retry included.
func modelledClient(t *testing.T, m *loadtest.Model, endpoints []string) *clientv3.Client {
	unary := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption) error {
		if err := await(ctx, m); err != nil {
			return err
		}
		return invoke(ctx, method, request, response, conn, opts...)
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
		opts ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := open(ctx, desc, conn, method, opts...)
		return modelledStream{s, m}, err
	}
	// The backoff is that of etcdlock.Open. With gRPC's own, the client may reconnect half a minute after a fault.
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 3 * time.Second,
		Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second}})
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{
		reconnect, grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

type modelledStream struct {
	grpc.ClientStream
	model *loadtest.Model
}

func (s modelledStream) SendMsg(message any) error {
	await(s.Context(), s.model) // If the stream has ended, SendMsg says why.
	return s.ClientStream.SendMsg(message)
}

// await waits until m has served a request.
func await(ctx context.Context, m *loadtest.Model) error {
	if ctx.Err() == nil {
		task.Sleep(ctx, time.Until(m.Request()))
	}
	return status.FromContextError(ctx.Err()).Err()
}
