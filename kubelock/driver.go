// Package kubelock stores pawl's locks in Kubernetes Leases, one for each name. It is meant for elections, jobs and
// deployments, not for names under high contention. It needs only the standard library.
//
// [InCluster] returns a [Driver] for the pod's service account, and [New] one for any *http.Client. An election shares
// its Lease with client-go's leaderelection package.
//
// Elections, and a Lock that can outwait the holder, judge expiry by elapsed time. TryLock, shorter waits and cleanup
// use the API server's timestamps: see [Options.Skew].
package kubelock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/lazyregexp"
)

// Options configure a [Driver]. The zero value of each field is its default.
type Options struct {
	// Namespace contains the Leases. New requires it, and InCluster defaults to the pod's.
	Namespace string

	// Prefix is put before every name. If the result is a lowercase DNS name of at most 200 bytes, it is the Lease's name.
	Prefix string

	// Skew is how far the clocks of the API servers may differ. Default: 5 s. If it is negative, no decision relies on
	// their timestamps: only a process that waits for a whole TTL gets a dead holder's lock, no Lease is cleaned up, and
	// a minimum hold or the window of a Once ends only when this machine's clock agrees.
	Skew time.Duration

	// Retention is how long an unused Lease stays at least. It must exceed the time for which a request can be in
	// flight. Default: 15 minutes. If it is negative, there is no automatic cleanup.
	Retention time.Duration

	// Logger receives warnings about missing permissions and clocks that disagree. Default: slog.Default().
	Logger *slog.Logger
}

// Driver is a [driver.Driver] for the Leases of one namespace, and is safe for concurrent use. It supports every kind of
// lock, and implements Inspector, Watcher, Attacher, Resizer, Raiser, Limiter, Named and Examiner of package driver.
type Driver struct {
	core   *records.Driver
	api    *api
	prefix string
	closed func() // nil if the HTTP client is the caller's
}

var (
	_ driver.Watcher  = (*Driver)(nil)
	_ driver.Named    = (*Driver)(nil)
	_ driver.Examiner = (*Driver)(nil)
)

// maxRecord leaves room for other annotations within the 256 KiB that Kubernetes allows an object.
const maxRecord = 240 << 10

var dnsLabel = lazyregexp.New(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)

// New returns a driver for the API server at a URL such as "https://10.0.0.1:6443". client authenticates the requests,
// as one from client-go's rest.HTTPClientFor does, and remains the caller's. New does no I/O. Its errors match
// [driver.ErrInvalid].
func New(client *http.Client, server string, o Options) (*Driver, error) {
	o.Namespace = strings.Clone(o.Namespace)
	o.Prefix = strings.Clone(o.Prefix)

	if !strings.Contains(server, "://") { // as in client-go's Config.Host
		server = "https://" + server
	}
	u, err := url.Parse(server)
	switch {
	case client == nil:
		return nil, invalid("the HTTP client is nil: in a pod, use InCluster")
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" ||
		u.Fragment != "":
		return nil, invalid("the API server's URL must have the form https://host:port, without credentials")
	case !dnsLabel().MatchString(o.Namespace):
		return nil, invalid("set Options.Namespace to the name of a namespace, not %q", o.Namespace)
	}
	opts := records.Options{Backend: "kubelock", Prefix: o.Prefix, Skew: o.Skew, Retention: o.Retention,
		MaxSize: maxRecord, Logger: o.Logger}
	if err := opts.Check(); err != nil {
		return nil, err
	}
	a := newAPI(client, strings.TrimRight(u.String(), "/"), o.Namespace)
	return &Driver{core: records.New(store{a}, opts), api: a, prefix: o.Prefix}, nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("kubelock: %w: %s", driver.ErrInvalid, fmt.Sprintf(format, args...))
}

// Ping checks that the API server responds and accepts the credentials. It also reports a missing namespace, in which
// every lock would read as free, if the client may read namespaces. It needs no permission and writes nothing.
func (d *Driver) Ping(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return driverkit.OpenError(ctx, err)
	}
	return driverkit.OpenError(ctx, records.RetryThrottled(ctx, func(ctx context.Context) error {
		res, err := d.api.send(ctx, http.MethodGet, "/api/v1/namespaces/"+d.api.namespace, nil)
		if err == nil {
			res.Body.Close()
		} else if s, _ := errors.AsType[*statusError](err); s != nil && s.code == http.StatusForbidden {
			return nil
		}
		return err
	}))
}

// Watch implements [driver.Watcher].
func (d *Driver) Watch(ctx context.Context, name string) (<-chan struct{}, error) {
	return records.Subscribe(ctx, d.core, name)
}

// Store implements [driver.Named].
func (d *Driver) Store() string {
	_, host, _ := strings.Cut(d.api.server, "://")
	return strings.TrimSpace("kubernetes " + host + "/" + d.api.namespace + " " + d.prefix)
}

// Close stops the driver's watches and cleanup. It releases no lock, and may be called twice.
func (d *Driver) Close() error {
	err := d.core.Close()
	if d.closed != nil {
		d.closed()
	}
	return err
}
