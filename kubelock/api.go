package kubelock

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/denial"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// api sends requests to the API server and translates its errors.
type api struct {
	client            http.Client
	server, namespace string
	leases            string      // the path of the collection
	mayPatch          atomic.Bool // see store.checkPatch
	reached           atomic.Bool // a response of the API server has shown that the URL is correct
}

func newAPI(client *http.Client, server, namespace string) *api {
	a := &api{client: *client, server: server, namespace: namespace,
		leases: "/apis/coordination.k8s.io/v1/namespaces/" + namespace + "/leases"}
	a.client.Timeout = 0 // Every request has a context, and a watch lasts for minutes.
	a.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return a
}

// object is a JSON object in a request.
type object = map[string]any

// statusError is a response that reports a failure.
type statusError struct {
	Message  string
	Details  struct{ Kind string }
	Metadata struct{ Continue string }

	code int
	date time.Time
}

func (e *statusError) Error() string {
	text := fmt.Sprintf("%d %s", e.code, http.StatusText(e.code))
	if e.Message != "" && e.Message != http.StatusText(e.code) {
		text += ": " + e.Message
	}
	return text
}

func (e *statusError) leaseMissing() bool {
	return e.code == http.StatusNotFound && e.Details.Kind == "leases"
}

func dateOf(res *http.Response) time.Time {
	date, _ := http.ParseTime(res.Header.Get("Date"))
	return date
}

// call sends a request, decodes the response into out, and returns the server's time.
func (a *api) call(ctx context.Context, method, path string, body object, out any) (time.Time, error) {
	res, err := a.open(ctx, method, path, body)
	if err != nil {
		return time.Time{}, err
	}
	defer res.Body.Close()
	if err := json.NewDecoder(res.Body).Decode(out); err != nil {
		return time.Time{}, fmt.Errorf("kubelock: read the response: %w", withoutCause(ctx, err))
	}
	return dateOf(res), nil
}

// open returns a successful response, whose body the caller closes.
//
// An API server that is starting refuses requests until it has loaded its routes, roles and service accounts, and one
// that is killed may send a 404 without the body that explains it. Neither must end an election, so a refusal is final
// only if the server is ready and then refuses again.
func (a *api) open(ctx context.Context, method, path string, body object) (*http.Response, error) {
	res, err := a.send(ctx, method, path, body)
	if err == nil || errors.Is(err, records.ErrConflict) {
		a.reached.Store(true)
	}
	refusal, _ := errors.AsType[*statusError](err)
	if refusal == nil || !driverkit.IsAny(err, driver.ErrDenied, driver.ErrInvalid) {
		return res, err
	}
	ready, err := a.send(ctx, http.MethodGet, "/readyz", nil)
	if err == nil {
		ready.Body.Close()
	} else if s, _ := errors.AsType[*statusError](err); s == nil || s.code >= 500 || s.code == http.StatusForbidden {
		return nil, fmt.Errorf("kubelock: the API server is not ready: %v (%w)", refusal, driver.ErrNotDone)
	}
	return a.send(ctx, method, path, body)
}

func (a *api) send(ctx context.Context, method, path string, body object) (*http.Response, error) {
	var content []byte
	if body != nil {
		content, _ = json.Marshal(body) // It has no type that could fail.
	}
	req, err := http.NewRequestWithContext(ctx, method, a.server+path, bytes.NewReader(content))
	if err != nil {
		return nil, invalid("the API server's URL cannot be used")
	}
	req.Header.Set("User-Agent", "pawl")
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}

	res, err := a.client.Do(req)
	if err != nil {
		return nil, transportError(withoutCause(ctx, err))
	}
	if res.StatusCode < 300 {
		return res, nil
	}

	defer res.Body.Close()
	s := &statusError{code: res.StatusCode, date: dateOf(res)}
	json.NewDecoder(io.LimitReader(res.Body, 1<<16)).Decode(s) // The response of a proxy may not be JSON.
	seconds, _ := strconv.ParseInt(res.Header.Get("Retry-After"), 10, 32)
	return nil, a.classify(s, time.Duration(seconds)*time.Second)
}

// withoutCause returns ctx.Err() if ctx has ended, and otherwise err. net/http returns the context's cause, which the
// caller chooses, and which could be mistaken for proof that a write was not applied.
func withoutCause(ctx context.Context, err error) error { return cmp.Or(ctx.Err(), err) }

func transportError(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if denial.IsServerCertificate(err) {
		return fmt.Errorf("kubelock: %w: %w: configure the cluster's certificate authority", driver.ErrDenied, err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return invalid("%v: check the API server's URL", err)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return fmt.Errorf("kubelock: %w (%w)", err, driver.ErrNotDone)
	}
	return fmt.Errorf("kubelock: %w", err)
}

func (a *api) classify(s *statusError, retryAfter time.Duration) error {
	fail := func(class error, remedy string) error { return fmt.Errorf("kubelock: %w: %w: %s", class, s, remedy) }
	switch code := s.code; {
	case code == http.StatusConflict, s.leaseMissing():
		return fmt.Errorf("kubelock: %w: %w", records.ErrConflict, s)
	case code == http.StatusTooManyRequests, code == http.StatusServiceUnavailable, code >= 500 && retryAfter > 0:
		return &records.ThrottledError{RetryAfter: retryAfter, Unknown: code >= 500, Err: fmt.Errorf("kubelock: %w", s)}
	case code == http.StatusUnauthorized:
		return fail(driver.ErrDenied, "check the token or the client certificate")
	case code == http.StatusForbidden && strings.Contains(s.Message, "because it is being terminated"):
		return fail(driver.ErrDenied, "create the namespace again when it is gone, or choose another")
	case code == http.StatusForbidden && strings.Contains(s.Message, "exceeded quota"):
		return fail(records.ErrQuota, "raise the quota for Leases, or shorten the retention")
	case code == http.StatusForbidden:
		return fail(driver.ErrDenied, "bind a Role in the namespace "+a.namespace+
			" that allows get, create, patch, watch, list and delete on leases.coordination.k8s.io")
	case code == http.StatusNotFound && s.Details.Kind == "namespaces":
		return fail(driver.ErrInvalid, "create the namespace, or choose another")
	case (code == http.StatusNotFound || code < 400) && a.reached.Load():
		return fmt.Errorf("kubelock: %w: the API server may be restarting behind a proxy", s)
	case code == http.StatusNotFound, code < 400, code == http.StatusBadRequest && s.Message == "":
		return fail(driver.ErrInvalid, "check the API server's URL")
	case code == http.StatusBadRequest, code == http.StatusRequestEntityTooLarge, code == http.StatusUnprocessableEntity:
		return fail(driver.ErrInvalid, "check the Lease's size and the cluster's admission policies")
	}
	return fmt.Errorf("kubelock: %w", s)
}
