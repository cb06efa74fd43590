package fence

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// The headers that carry a proof. The resource is not among them: the server derives it from the request.
const (
	TokenHeader = "Pawl-Token" // decimal
	HoldHeader  = "Pawl-Hold"  // percent-encoded
	ModeHeader  = "Pawl-Mode"  // "shared", or absent
	SeenHeader  = "Pawl-Seen"  // in a rejection: the high-water mark
)

type leaseKey struct{}

type contextLease struct {
	l      Lease
	shared bool
}

// WithLease returns a copy of ctx that carries l. A [Transport] sends that lease with each request that has this
// context.
func WithLease(ctx context.Context, l Lease) context.Context {
	return context.WithValue(ctx, leaseKey{}, contextLease{l, false})
}

// WithSharedLease is [WithLease] for the lease of a read lock, which others may hold at the same time.
func WithSharedLease(ctx context.Context, l Lease) context.Context {
	return context.WithValue(ctx, leaseKey{}, contextLease{l, true})
}

// FromContext returns the lease that [WithLease], [WithSharedLease] or a [Handler] put into ctx, or nil.
func FromContext(ctx context.Context) Lease {
	c, _ := ctx.Value(leaseKey{}).(contextLease)
	return c.l
}

// Transport is an [http.RoundTripper] that sends a lease's fencing token and hold ID in headers. It uses the lease in
// the request's context ([WithLease]), so one client serves many leases. Inside a [Handler], the context has the lease
// of the incoming request, so a server passes that lease on to the servers that it calls.
//
// A request without a lease, or with one that has ended, is not sent: the error matches [ErrStale] or [ErrNoToken].
// Derive the request's context from the lease's, so that it is cancelled when the lease is lost.
//
// The zero Transport is ready and safe for concurrent use.
type Transport struct {
	Base http.RoundTripper // what sends the request; nil: http.DefaultTransport
}

// RoundTrip sends r with the proof of its lease. It blocks as Base does.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	c, _ := r.Context().Value(leaseKey{}).(contextLease)
	p, err := Show(r.URL.Host+r.URL.Path, c.l)
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, Refused(c.l, err)
	}

	r = r.Clone(r.Context())
	r.Header.Set(TokenHeader, strconv.FormatInt(p.Token, 10))
	r.Header.Set(HoldHeader, url.QueryEscape(p.Hold))
	r.Header.Del(ModeHeader)
	if c.shared {
		r.Header.Set(ModeHeader, "shared")
	}

	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	resp, err := base.RoundTrip(r)
	if err == nil {
		Refused(c.l, CheckResponse(resp))
	}
	return resp, err
}

// CheckResponse returns a [*StaleError] if the response is a Handler's refusal of a stale token, and nil otherwise. It
// does not touch the body.
func CheckResponse(r *http.Response) error {
	if r.StatusCode != http.StatusPreconditionFailed {
		return nil
	}
	seen, err := strconv.ParseInt(r.Header.Get(SeenHeader), 10, 64)
	if err != nil {
		return nil // somebody else's 412
	}

	e := &StaleError{Seen: seen}
	if q := r.Request; q != nil {
		e.Resource = strings.Clone(q.URL.Host + q.URL.Path) // + does not copy if one of them is empty
		e.Token, _ = strconv.ParseInt(q.Header.Get(TokenHeader), 10, 64)
	}
	return e
}

// remoteLease is a lease as the server sees it: as it was when the request was sent.
type remoteLease struct {
	resource string
	Proof
}

func (s remoteLease) Name() string { return s.resource }
func (s remoteLease) ID() string   { return s.Hold }
func (s remoteLease) Token() int64 { return s.Proof.Token }
func (s remoteLease) Err() error   { return nil }

// parseLease returns the lease in the headers of r. The error is meant for the client.
func parseLease(r *http.Request, resource string) (l Lease, shared bool, err error) {
	token, err := strconv.ParseInt(r.Header.Get(TokenHeader), 10, 64)
	if err != nil || token <= 0 {
		return nil, false, fmt.Errorf("%s must be a positive decimal of at most 63 bits", TokenHeader)
	}
	hold, err := url.QueryUnescape(strings.Clone(r.Header.Get(HoldHeader)))
	if err != nil || hold == "" || len(hold) > MaxHold {
		return nil, false, fmt.Errorf("%s must be the percent-encoded ID of the hold", HoldHeader)
	}

	switch mode := r.Header.Get(ModeHeader); mode {
	case "":
		return remoteLease{resource, Proof{token, hold}}, false, nil
	case "shared":
		return remoteLease{resource, Proof{token, hold}}, true, nil
	default:
		return nil, false, fmt.Errorf("%s must be absent or %q", ModeHeader, "shared")
	}
}
