package cli

import (
	"cmp"
	"context"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/kubeconfig"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/top"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

func newTop(g *cmdkit.Globals) *cobra.Command {
	var once bool
	c := &cobra.Command{
		Use:   "top [[NAME=]URL...]",
		Short: "Show the locks on this terminal, live",
		Long: `Show the locks of one or more backends on this terminal, live. Stuck locks come
first, with their holders and waiters.

Each URL names a backend, as for --backend. The default is the backend of
--backend. Without a terminal, or with --once, print one plain table.

With several backends, the file of --password-file has a line NAME=PASSWORD for
each one that needs a password.`,
		RunE: func(c *cobra.Command, args []string) error {
			ctx, stop := process.CatchContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			board, end, err := openBoard(ctx, g, args)
			if err != nil {
				return err
			}
			defer end()
			if once || !term.IsTerminal(int(os.Stdin.Fd())) || !term.IsTerminal(int(os.Stdout.Fd())) {
				failed := awaitListing(ctx, g, board)
				for _, s := range board.Backends {
					switch st := s.State(); {
					case st.Listed() && st.Locks.Err != nil:
						failed = &exit.Failure{Code: exit.FromBackend(s.Name, st.Locks.Err).Code}
					case st.Listed() && board.View().Counts[s] == 0:
						g.Log.Note("no locks in %s", s.URL)
					}
				}

				view := board.View()
				if failed != nil && len(view.Rows) == 0 { // An empty table would say that no lock is held.
					return failed
				}
				if err := top.Plain(c.OutOrStdout(), view); err != nil {
					return err
				}
				return failed
			}
			kubeconfig.ReserveTerminal()
			return top.Run(ctx, os.Stdin, os.Stdout, board)
		},
	}
	c.Flags().BoolVar(&once, "once", false, "print one plain table")
	return c
}

// openBoard watches the backends that args name, until end is called.
func openBoard(ctx context.Context, g *cmdkit.Globals, args []string) (b *watch.Board, end func(), err error) {
	stores, err := storesOf(g, args)
	if err != nil {
		return nil, nil, err
	}
	var all []*watch.Backend
	for _, s := range stores {
		if backend.Kind(s.URL) == "kubernetes" {
			// Connect now: a credential plugin may take longer than a poll may. The board reports a failure.
			s.Client.Inspect(ctx, "pawl")
		}
		all = append(all, &watch.Backend{Name: s.Name, URL: s.URL, Client: s.Client})
	}
	b = watch.New(all...)
	return b, func() {
		b.Close()
		for _, s := range stores {
			s.Client.Close()
		}
	}, nil
}

// awaitListing waits until every backend has been listed once, or has failed.
func awaitListing(ctx context.Context, g *cmdkit.Globals, b *watch.Board) (failed error) {
	ctx, hide := g.ShowProgress(ctx)
	defer hide()
	for _, s := range b.Backends {
		for {
			st := s.State()
			if st.Listed() && st.Locks.Err != nil {
				f := exit.FromBackend(s.Name, st.Locks.Err)
				g.Log.Fail(f.Text, f.Hint)
			}
			if st.Listed() {
				break
			}
			if err := cmp.Or(st.Err, st.Locks.Err); err != nil {
				f := exit.FromBackend(s.Name, err)
				g.Log.Fail(f.Text, f.Hint) // now, since the other backends are still shown
				failed = &exit.Failure{Code: f.Code}
				if len(b.Backends) > 1 {
					failed = &exit.Failure{Code: exit.Unavailable}
				}
				break
			}
			select {
			case <-ctx.Done():
				return &exit.Failure{Code: exit.Unavailable}
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	return failed
}
