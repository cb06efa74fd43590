package s3lock

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// operation is a kind of request.
type operation struct {
	name        string
	permissions string // what a policy must allow for it
	writes      bool
}

const (
	withKMS        = "; with SSE-KMS, also kms:GenerateDataKey and kms:Decrypt"
	withEncryption = "; if the bucket's policy requires an encryption header, set sse in the URL, or Options.Encryption"
)

var (
	// Without s3:ListBucket, S3 reports a missing object as 403 instead of 404.
	opGet    = operation{"GetObject", "s3:GetObject on the objects and s3:ListBucket on the bucket" + withKMS, false}
	opList   = operation{"ListObjectsV2", "s3:ListBucket on the bucket", false}
	opPut    = operation{"PutObject", "s3:PutObject and s3:GetObject on the objects" + withKMS + withEncryption, true}
	opDelete = operation{"DeleteObject", "s3:DeleteObject and s3:GetObject on the objects", true}
)

// send calls the SDK with an option that must be passed to it, and translates its error. It repeats the call once if
// the server rejected it for a reason that the client can correct; such a request was not applied.
func (s *store) send(ctx context.Context, op operation, call func(option func(*s3.Options)) error) (*exchange, error) {
	if s.bad != nil {
		return nil, s.bad
	}
	for repeated := false; ; repeated = true {
		x := &exchange{idle: &s.idle}
		err := call(x.configure)
		if x.sent {
			s.hadCredentials.Store(true)
		}
		if err == nil || errorCode(err) == "NoSuchKey" {
			s.reached.Store(true)
		}
		if err == nil {
			return x, nil
		}
		if repeated || !s.prepareRetry(err) {
			return x, s.translate(ctx, op, x, err)
		}
	}
}

// prepareRetry reports whether a request that was rejected with err may succeed if it is built and signed again.
func (s *store) prepareRetry(err error) bool {
	if asksForMD5(err) {
		s.needsMD5.Store(true)
		return true
	}
	switch errorCode(err) {
	case "RequestTimeTooSkewed":
		return true // The SDK has taken the server's time from the response.
	case "ExpiredToken", "TokenRefreshRequired", "InvalidToken", "InvalidAccessKeyId":
		if cache, ok := s.client.Options().Credentials.(*aws.CredentialsCache); ok {
			cache.Invalidate()
		}
		return true
	}
	return false
}

// exchange is the HTTP client of one call of the SDK. It records what the SDK's results and errors leave out.
type exchange struct {
	next   s3.HTTPClient
	idle   *idleGuard
	sent   bool // the request was passed to the HTTP client
	status int  // 0: there was no response
	header http.Header
}

// configure changes the options of one call.
func (x *exchange) configure(o *s3.Options) {
	x.next, o.HTTPClient = o.HTTPClient, x
	// A repeated write would conflict with its own first copy, and look as if it had not been applied.
	o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0
	// Many compatible servers reject the optional checksums.
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
}

func (x *exchange) Do(req *http.Request) (*http.Response, error) {
	x.sent = true
	res, err := x.idle.do(req, x.next.Do)
	if err != nil {
		return res, err
	}
	x.status, x.header = res.StatusCode, res.Header
	// MinIO closes the connection after a 412 without notice, which would give the next write an unknown outcome.
	// Closing the body unread keeps the connection out of the pool.
	if res.StatusCode == http.StatusPreconditionFailed && res.Header.Get("Server") == "MinIO" {
		res.Body.Close()
		res.Body = http.NoBody
	}
	return res, nil
}

// date returns the server's time in the response, or zero.
func (x *exchange) date() time.Time {
	t, _ := http.ParseTime(x.header.Get("Date"))
	return t
}

// retryAfter returns the delay that the response asks for, or 0. The header has seconds or a date.
func (x *exchange) retryAfter() time.Duration {
	value := x.header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if t, err := http.ParseTime(value); err == nil && !x.date().IsZero() {
		return max(t.Sub(x.date()), 0)
	}
	return 0
}
