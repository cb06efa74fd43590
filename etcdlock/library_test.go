package etcdlock

// Each test here asserts a behaviour of the client library or of gRPC that this package works around. When one fails after
// an upgrade, check whether the workaround that it names still works, and whether it is still needed. The tests for
// namespaceOf and for a name with several addresses are with those features.

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// listen serves each connection with serve, and then closes it.
func listen(t *testing.T, serve func(net.Conn)) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			serve(conn)
			conn.Close()
		}
	}()
	return l.Addr().String()
}

// unusedAddr returns an address that refuses connections.
func unusedAddr(t *testing.T) string {
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func newLibraryClient(t *testing.T, cfg clientv3.Config) *clientv3.Client {
	cfg.Logger = zap.NewNop()
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// gRPC has no error values for these, so connectionFailure and refusal match their texts.
func TestLibraryErrorsOfUnsentRequestsAreRecognized(t *testing.T) {
	t.Parallel()
	closing := listen(t, func(conn net.Conn) { // It reads the client's preface and settings, so that they can be written.
		io.ReadFull(conn, make([]byte, 33))
	})
	for name, cfg := range map[string]clientv3.Config{
		"refused":          {Endpoints: []string{"http://" + unusedAddr(t)}},
		"no HTTP/2":        {Endpoints: []string{"http://" + closing}},
		"no TLS handshake": {Endpoints: []string{"https://" + closing}, TLS: &tls.Config{}},
	} {
		kv := pb.NewKVClient(newLibraryClient(t, cfg).ActiveConnection())
		_, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
		if err == nil || connectionFailure(err) == nil {
			t.Errorf("%s: %v is not recognized: see unsent", name, err)
		}
	}
	kv := pb.NewKVClient(startDriver(t).client.ActiveConnection())
	_, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("too large")}, grpc.MaxCallSendMsgSize(1))
	if !errors.Is(translate(t.Context(), err), driver.ErrInvalid) {
		t.Errorf("%v is not recognized: see refusal", err)
	}
}

func TestLibraryRetriesUntilItsTimeoutAndHidesTheCause(t *testing.T) {
	t.Parallel()
	client := newLibraryClient(t, clientv3.Config{Endpoints: []string{"http://" + unusedAddr(t)}})
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err := client.Get(ctx, "a")
	if err == nil {
		t.Fatal("a read without a server has succeeded")
	}
	if strings.Contains(err.Error(), "refused") {
		t.Errorf("the error names the cause (%v): see checkEndpoints", err)
	}
}

func TestLibraryPassesAnUnknownSchemeToTheDialer(t *testing.T) {
	t.Parallel()
	const endpoint = addressScheme + "members.test:2379/127.0.0.2"
	targets := make(chan string, 1)
	dialer := grpc.WithContextDialer(func(_ context.Context, target string) (net.Conn, error) {
		select {
		case targets <- target:
		default:
		}
		return nil, net.ErrClosed
	})
	client := newLibraryClient(t, clientv3.Config{Endpoints: []string{endpoint}, DialOptions: []grpc.DialOption{dialer}})
	client.ActiveConnection().Connect()
	select {
	case got := <-targets:
		if got != endpoint {
			t.Errorf("the dialer gets %q, want %q: see addressScheme", got, endpoint)
		}
	case <-time.After(testkit.Timeout):
		t.Error("the dialer is not called: see addressScheme")
	}
}

func TestLibrarySendsOnlyAVisibleDeadline(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hasDeadline := make(chan bool, 2)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		_, ok := stream.Context().Deadline()
		hasDeadline <- ok
		return errors.ErrUnsupported
	}))
	go server.Serve(l)
	defer server.Stop()
	kv := pb.NewKVClient(newLibraryClient(t, clientv3.Config{Endpoints: []string{l.Addr().String()}}).ActiveConnection())
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	kv.Put(ctx, &pb.PutRequest{})
	kv.Put(hiddenDeadline{ctx}, &pb.PutRequest{})
	if len(hasDeadline) != 2 {
		t.Fatalf("the server got %d requests, want 2", len(hasDeadline))
	}
	if plain, hidden := <-hasDeadline, <-hasDeadline; !plain || hidden {
		t.Errorf("the server gets a deadline: %v, and a hidden one: %v: see hiddenDeadline", plain, hidden)
	}
}

// The driver cannot switch these retries off, so its budget does not count them: see docs/internals/etcd.md.
func TestLibraryRepeatsARequestAfterTheCodesOfAContext(t *testing.T) {
	t.Parallel()
	for code, want := range map[codes.Code]int64{codes.DeadlineExceeded: 100, codes.Canceled: 100, codes.Unavailable: 1} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		var requests atomic.Int64
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			requests.Add(1)
			return status.Error(code, "from a proxy")
		}))
		go server.Serve(l)
		defer server.Stop()
		client := newLibraryClient(t, clientv3.Config{Endpoints: []string{l.Addr().String()}, BackoffWaitBetween: time.Microsecond})
		pb.NewKVClient(client.ActiveConnection()).Txn(t.Context(), &pb.TxnRequest{})
		if got := requests.Load(); got != want {
			t.Errorf("%d requests after the code %v, want %d", got, code, want)
		}
	}
}
