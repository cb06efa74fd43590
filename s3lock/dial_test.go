package s3lock

import (
	"context"
	"errors"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
)

// A dialer divides its timeout among the addresses of a name. With more time than Open has, it may try only the first.
func TestDialTimeoutFitsIntoOpen(t *testing.T) {
	errStop := errors.New("stopped before connecting")
	builder := awshttp.NewBuildableClient().WithDialerOptions(func(d *net.Dialer) {
		d.ControlContext = func(ctx context.Context, _, _ string, _ syscall.RawConn) error {
			if at, ok := ctx.Deadline(); !ok || time.Until(at) > openTimeout {
				t.Errorf("a dial has %v, and Open has %v", time.Until(at), openTimeout)
			}
			return errStop
		}
	})
	client, _, err := (&target{}).newClient(aws.Config{Region: compatibleRegion, HTTPClient: builder})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	transport := client.Options().HTTPClient.(*http.Client).Transport.(*http.Transport)
	if _, err := transport.DialContext(context.Background(), "tcp", l.Addr().String()); !errors.Is(err, errStop) {
		t.Fatalf("got %v, want %v", err, errStop)
	}
}
