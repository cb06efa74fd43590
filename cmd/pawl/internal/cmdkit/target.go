package cmdkit

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// Target is a backend that the user chose.
type Target struct {
	URL    string // normalized
	Kind   string // see backend.URL
	Source string // the flag, variable or argument that it came from
	Prefix string

	Shared bool // one of several: a password from outside the URL could reach the wrong server

	// cluster is set when a Kubernetes backend is opened. The copies of a target share it. It is nil for other backends.
	cluster *atomic.Pointer[backend.Cluster]
}

// Parsed returns the URL in the form that package backend takes.
func (t Target) Parsed() backend.URL { return backend.URL{Text: t.URL, Kind: t.Kind} }

// selection returns what a Kubernetes URL has selected, to follow the URL in a message. Otherwise it is empty.
func (t Target) selection() string {
	if t.cluster == nil || t.cluster.Load() == nil {
		return ""
	}
	return " [" + t.cluster.Load().Description + "]"
}

const defaultSource = "default backend"

// IsDefault reports whether t is the default backend because the user has named none.
func (t Target) IsDefault() bool { return t.Source == defaultSource }

// String names the backend and its source, without any password.
func (t Target) String() string {
	s := backend.Public(t.URL) + t.selection()
	if t.Prefix != "" {
		s += fmt.Sprintf(" with prefix %q", t.Prefix)
	}
	if t.IsDefault() {
		return s + " (the default, for this user on this machine)"
	}
	return s + " (from " + t.Source + ")"
}

// Flags returns the flags that select this backend, quoted for a shell, without any password.
func (t Target) Flags() string {
	s := "--backend " + watch.Quote(backend.Public(t.URL))
	if t.Prefix != "" {
		s += " --prefix " + watch.Quote(t.Prefix)
	}
	return s
}

// Target returns the chosen backend, unless that is the default one and another was evidently meant.
func (g *Globals) Target() (Target, error) {
	t, err := g.ChosenTarget()
	if err != nil {
		return Target{}, err
	}
	return t, g.CheckDefault(t)
}

// ChosenTarget returns the backend of --backend, else of PAWL_BACKEND, else the default one.
func (g *Globals) ChosenTarget() (Target, error) {
	env := os.Getenv(backend.URLVariable)
	switch {
	case g.backend != "":
		return g.newTarget(g.backend, "--backend")
	case env != "":
		return g.newTarget(env, backend.URLVariable)
	}
	u, err := backend.Local()
	if err != nil {
		return Target{}, exit.FromBackend(defaultSource, err)
	}
	return Target{URL: u.Text, Kind: u.Kind, Source: defaultSource, Prefix: g.Prefix}, nil
}

func (g *Globals) newTarget(raw, source string) (Target, error) {
	u, err := backend.Parse(raw)
	if err != nil {
		return Target{}, exit.FromBackend(source, err)
	}
	if end := u.Text[len(strings.TrimRightFunc(u.Text, textfile.IsBlank)):]; end != "" {
		return Target{}, exit.Usagef("%s ends with whitespace (%+.20q), so it has other locks than the path without it: "+
			"remove that. To keep this path, write %s in its place", source, end, url.PathEscape(end))
	}
	if err := checkMarkedVariables(u, source); err != nil {
		return Target{}, err
	}
	t := Target{URL: u.Text, Kind: u.Kind, Source: source, Prefix: g.Prefix}
	if u.Kind == "kubernetes" {
		t.cluster = new(atomic.Pointer[backend.Cluster])
	}
	return t, nil
}

// Failure classifies an error of a request to t.
func (t Target) Failure(err error) *exit.Failure {
	return exit.FromBackend(t.Source+": "+backend.Redact(t.URL)+t.selection(), err)
}
