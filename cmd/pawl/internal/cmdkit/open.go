package cmdkit

import (
	"cmp"
	"context"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
)

// opener is backend.Open or backend.OpenExisting.
type opener func(ctx context.Context, url, prefix string) (driver.Driver, error)

// Open connects to t within --store-timeout, by calling open: [backend.Open] or one of its variants.
func (g *Globals) Open(ctx context.Context, t Target, open opener) (driver.Driver, error) {
	if t.cluster != nil {
		return g.openKubernetes(ctx, t)
	}
	url, err := g.withPassword(t)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, g.Timeout)
	defer stop()
	d, err := open(ctx, url, t.Prefix)
	if err != nil {
		return nil, exit.FromBackend(t.Source, err)
	}
	return d, nil
}

// openKubernetes connects to t. A credential plugin has a timeout of its own, which is --store-timeout only if that was
// given.
func (g *Globals) openKubernetes(ctx context.Context, t Target) (driver.Driver, error) {
	limits := backend.Timeouts{Plugin: backend.PluginTimeout, Connect: g.Timeout}
	if g.timeoutSet {
		limits.Plugin = g.Timeout
	}
	d, cluster, err := backend.OpenKubernetes(ctx, t.URL, t.Prefix, limits)
	if err != nil {
		return nil, exit.FromBackend(t.Source, err)
	}
	previous := t.cluster.Swap(cluster)
	if previous == nil {
		for _, w := range cluster.Warnings {
			g.Log.Warn("%s", w)
		}
	}
	return d, nil
}

// withPassword returns the URL of t with its password.
func (g *Globals) withPassword(t Target) (string, error) {
	if t.Shared {
		return t.URL, nil
	}
	url, err := backend.WithPassword(t.URL, g.passwordFile)
	if err != nil {
		return "", exit.Usagef("%v", err)
	}
	return url, nil
}

// Client connects to the chosen backend, for a command that changes locks.
func (g *Globals) Client(ctx context.Context) (*pawl.Client, Target, error) {
	t, err := g.Target()
	if err != nil {
		return nil, t, err
	}
	d, err := g.Open(ctx, t, backend.Open)
	if err != nil {
		return nil, t, err
	}
	g.WarnQuorum(d)
	return pawl.New(d), t, nil
}

// WarnQuorum prints what makes a quorum weaker than it looks. It blocks for a few seconds at most.
func (g *Globals) WarnQuorum(d driver.Driver) {
	q, ok := d.(interface {
		Warnings(context.Context) []string
	})
	if !ok || g.Log.Quiet {
		return
	}
	for _, w := range q.Warnings(context.Background()) {
		g.Log.Warn("%s", w)
	}
}

// CheckTarget refuses a target that can never be opened, without waiting for a server.
func (g *Globals) CheckTarget(t Target) error {
	url, passwordErr := g.withPassword(t)
	if passwordErr != nil {
		url = t.URL // The file may appear later, and every attempt to connect reports it until then.
	}
	if err := backend.Check(url, t.Prefix); err != nil {
		return cmp.Or[error](passwordErr, exit.FromBackend(t.Source, err))
	}
	return nil
}

// Migrate calls [backend.Migrate] for t, with its password.
func (g *Globals) Migrate(ctx context.Context, t Target, dryRun bool, report func(migration.Item)) error {
	url, err := backend.WithPassword(t.URL, g.passwordFile)
	if err != nil {
		return exit.Usagef("%v", err)
	}
	return backend.Migrate(ctx, url, t.Prefix, g.Timeout, dryRun, report)
}

// CloseSoon closes the client, without waiting long for an unresponsive backend: what is not released expires. It
// reports whether Close has returned in time.
func CloseSoon(c *pawl.Client) bool {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		c.Close()
	}()
	select {
	case <-closed:
		return true
	case <-time.After(500 * time.Millisecond):
		return false
	}
}
