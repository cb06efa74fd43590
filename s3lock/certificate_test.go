package s3lock_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/certtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/s3lock"
)

func TestUntrustedCertificateIsDenied(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler()) // No request gets past the handshake.
	defer server.Close()
	endpoint := "https://" + certtest.NewAuthority(t).Relay(server.Listener.Addr().String(), "127.0.0.1", time.Hour)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()

	_, err := s3lock.Open(ctx, "s3://key:made-up@bucket?region=us-east-1&endpoint="+endpoint, nil)
	testkit.WantClass(t, "Open", err, pawl.ErrDenied, "certificate authority")

	client := s3.New(s3.Options{BaseEndpoint: &endpoint, Region: "us-east-1", UsePathStyle: true,
		Credentials: aws.AnonymousCredentials{}})
	locks := pawl.New(s3lock.New(client, "bucket", nil))
	defer locks.Close()
	_, err = locks.Mutex("a").Lock(ctx)
	testkit.WantClass(t, "Lock", err, pawl.ErrDenied, "certificate authority")
}
