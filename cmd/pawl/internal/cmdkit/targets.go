package cmdkit

import (
	"fmt"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
)

// Targets returns the backends of the URLs in args or, without any, the chosen one.
func (g *Globals) Targets(args []string) ([]Target, error) {
	if len(args) == 0 {
		t, err := g.Target()
		return []Target{t}, err
	}
	if g.backend != "" {
		g.Log.Warn("--backend is ignored, since there is a URL argument")
	}
	var all []Target
	for i, arg := range args {
		t, err := g.newTarget(arg, fmt.Sprint("argument ", i+1))
		if err != nil {
			return nil, err
		}
		t.Shared = len(args) > 1
		all = append(all, t)
	}
	return all, nil
}

// AddNamedPasswords adds the password file's lines NAME=PASSWORD to the URLs of several targets.
func (g *Globals) AddNamedPasswords(names []string, targets []Target) {
	var urls []string
	for _, t := range targets {
		urls = append(urls, t.URL)
	}
	urls, warnings := backend.WithNamedPasswords(names, urls, g.passwordFile)
	for i := range targets {
		targets[i].URL = urls[i]
	}
	for _, w := range warnings {
		g.Log.Warn("%s", w)
	}
}
