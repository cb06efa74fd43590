package cli

import (
	"context"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/driver"
)

// url is that of the chosen store.
func (g *globals) url() (string, error) {
	url := g.backend
	if url == "" {
		url = os.Getenv("PAWL_BACKEND")
	}
	if url == "" {
		var err error
		if url, err = backend.Local(); err != nil {
			return "", storeFailure("open", err)
		}
	}
	return url, nil
}

// open connects to a store.
func (g *globals) open(ctx context.Context, url string) (driver.Driver, error) {
	ctx, stop := context.WithTimeout(ctx, g.timeout)
	defer stop()
	d, err := backend.Open(ctx, url, g.prefix)
	if err != nil {
		return nil, storeFailure("open", err)
	}
	return d, nil
}

// warn says what makes a quorum weaker than it looks. It blocks until the members have answered, for some seconds at
// most.
func (g *globals) warn(d driver.Driver) {
	q, ok := d.(interface {
		Warnings(context.Context) []string
	})
	if !ok || g.say.quiet {
		return
	}
	for _, w := range q.Warnings(context.Background()) {
		g.say.note("%s", w)
	}
}

// patience returns how long pawl waits for something before it says so. Who sits at a terminal wants to know at once;
// what is told elsewhere ends in a log, or in a mail from cron.
func (g *globals) patience() time.Duration {
	if g.say.verbose || term.IsTerminal(int(os.Stderr.Fd())) {
		return 200 * time.Millisecond
	}
	return time.Minute
}

// names completes the first operand with the names of the locks that are held.
func (g *globals) names(_ *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
	const none = cobra.ShellCompDirectiveNoFileComp
	url, err := g.url()
	if err != nil || len(args) > 0 {
		return nil, none
	}
	ctx, stop := context.WithTimeout(context.Background(), time.Second) // somebody has pressed Tab
	defer stop()
	store, err := backend.Open(ctx, url, g.prefix)
	if err != nil {
		return nil, none
	}
	locks := pawl.New(store)
	defer closeSoon(locks)
	var found []cobra.Completion
	for i, err := range locks.List(ctx, begun) {
		if err != nil {
			break
		}
		if !strings.ContainsFunc(i.Name, unicode.IsControl) {
			found = append(found, cobra.CompletionWithDesc(i.Name, i.Holders[0].String()))
		}
	}
	return found, none
}

// client connects to the chosen store.
func (g *globals) client(ctx context.Context) (*pawl.Client, error) {
	url, err := g.url()
	if err != nil {
		return nil, err
	}
	store, err := g.open(ctx, url)
	if err != nil {
		return nil, err
	}
	g.warn(store)
	return pawl.New(store), nil
}
