package cli

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// target is a backend that the user chose.
type target struct {
	url    string // normalized
	kind   string // see backend.URL
	source string // the flag, variable or argument that it came from
	prefix string

	shared bool // one of several: a password from outside the URL could reach the wrong server

	// cluster is set when a Kubernetes backend is opened. The copies of a target share it. It is nil for other backends.
	cluster *atomic.Pointer[backend.Cluster]
}

func (t target) parsed() backend.URL { return backend.URL{Text: t.url, Kind: t.kind} }

// selection returns what a Kubernetes URL has selected, to follow the URL in a message. Otherwise it is empty.
func (t target) selection() string {
	if t.cluster == nil || t.cluster.Load() == nil {
		return ""
	}
	return " [" + t.cluster.Load().Description + "]"
}

const defaultSource = "default backend"

// String names the backend and its source, without any password.
func (t target) String() string {
	s := backend.Public(t.url) + t.selection()
	if t.prefix != "" {
		s += fmt.Sprintf(" with prefix %q", t.prefix)
	}
	if t.source == defaultSource {
		return s + " (the default, for this user on this machine)"
	}
	return s + " (from " + t.source + ")"
}

// flags returns the flags that select this backend, quoted for a shell, without any password.
func (t target) flags() string {
	s := "--backend " + watch.Quote(backend.Public(t.url))
	if t.prefix != "" {
		s += " --prefix " + watch.Quote(t.prefix)
	}
	return s
}

// target returns the chosen backend, unless that is the default one and another was evidently meant.
func (g *globals) target() (target, error) {
	t, err := g.chosenTarget()
	if err != nil {
		return target{}, err
	}
	return t, g.checkDefault(t)
}

// chosenTarget returns the backend of --backend, else of PAWL_BACKEND, else the default one.
func (g *globals) chosenTarget() (target, error) {
	env := os.Getenv(backend.URLVariable)
	switch {
	case g.backend != "":
		return g.newTarget(g.backend, "--backend")
	case env != "":
		return g.newTarget(env, backend.URLVariable)
	}
	u, err := backend.Local()
	if err != nil {
		return target{}, backendFailure(defaultSource, err)
	}
	return target{url: u.Text, kind: u.Kind, source: defaultSource, prefix: g.prefix}, nil
}

func (g *globals) newTarget(raw, source string) (target, error) {
	u, err := backend.Parse(raw)
	if err != nil {
		return target{}, backendFailure(source, err)
	}
	if end := u.Text[len(strings.TrimRightFunc(u.Text, textfile.IsBlank)):]; end != "" {
		return target{}, usage("%s ends with whitespace (%+.20q), so it has other locks than the path without it: "+
			"remove that. To keep this path, write %s in its place", source, end, url.PathEscape(end))
	}
	if err := checkMarkedVariables(u, source); err != nil {
		return target{}, err
	}
	t := target{url: u.Text, kind: u.Kind, source: source, prefix: g.prefix}
	if u.Kind == "kubernetes" {
		t.cluster = new(atomic.Pointer[backend.Cluster])
	}
	return t, nil
}

// opener is backend.Open or backend.OpenExisting.
type opener func(ctx context.Context, url, prefix string) (driver.Driver, error)

// open connects to t within --store-timeout.
func (g *globals) open(ctx context.Context, t target, open opener) (driver.Driver, error) {
	if t.cluster != nil {
		return g.openKubernetes(ctx, t)
	}
	url, err := g.withPassword(t)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithTimeout(ctx, g.timeout)
	defer stop()
	d, err := open(ctx, url, t.prefix)
	if err != nil {
		return nil, backendFailure(t.source, err)
	}
	return d, nil
}

// openKubernetes connects to t. A credential plugin has a timeout of its own, which is --store-timeout only if that was
// given.
func (g *globals) openKubernetes(ctx context.Context, t target) (driver.Driver, error) {
	limits := backend.Timeouts{Plugin: backend.PluginTimeout, Connect: g.timeout}
	if g.timeoutSet {
		limits.Plugin = g.timeout
	}
	d, cluster, err := backend.OpenKubernetes(ctx, t.url, t.prefix, limits)
	if err != nil {
		return nil, backendFailure(t.source, err)
	}
	previous := t.cluster.Swap(cluster)
	if previous == nil {
		for _, w := range cluster.Warnings {
			g.log.warn("%s", w)
		}
	}
	return d, nil
}

// withPassword returns the URL of t with its password.
func (g *globals) withPassword(t target) (string, error) {
	if t.shared {
		return t.url, nil
	}
	url, err := backend.WithPassword(t.url, g.passwordFile)
	if err != nil {
		return "", usage("%v", err)
	}
	return url, nil
}

// client connects to the chosen backend, for a command that changes locks.
func (g *globals) client(ctx context.Context) (*pawl.Client, target, error) {
	t, err := g.target()
	if err != nil {
		return nil, t, err
	}
	d, err := g.open(ctx, t, backend.Open)
	if err != nil {
		return nil, t, err
	}
	g.warnQuorum(d)
	return pawl.New(d), t, nil
}

// warnQuorum prints what makes a quorum weaker than it looks. It blocks for a few seconds at most.
func (g *globals) warnQuorum(d driver.Driver) {
	q, ok := d.(interface {
		Warnings(context.Context) []string
	})
	if !ok || g.log.quiet {
		return
	}
	for _, w := range q.Warnings(context.Background()) {
		g.log.warn("%s", w)
	}
}
