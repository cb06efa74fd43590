package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
)

func newResize(g *cmdkit.Globals) *cobra.Command {
	return &cobra.Command{
		Use:   "resize NAME PERMITS",
		Short: "Change the number of permits of a semaphore in use",
		Long: `Set the number of permits of the semaphore NAME for all its users, until nobody
holds or waits for a permit. More permits admit waiters at once; fewer do not
affect current holders.

Exit code 0: done; 1: it is not in use, so its next user sets the number.`,
		Example:           "  pawl resize partner-calls 10",
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: g.CompleteName,
		RunE: func(c *cobra.Command, args []string) error {
			n, err := strconv.Atoi(strings.TrimSpace(args[1]))
			if err != nil || n < 1 {
				return exit.Usagef("PERMITS must be a whole number above 0")
			}
			if err := g.CheckName(args[0]); err != nil {
				return err
			}
			locks, t, err := g.Client(c.Context())
			if err != nil {
				return err
			}
			defer locks.Close()
			ctx, stop := context.WithTimeout(c.Context(), g.Timeout)
			defer stop()
			switch err := locks.Semaphore(args[0], n).Resize(ctx); {
			case errors.Is(err, pawl.ErrNotHeld):
				return &exit.Failure{Code: exit.Conflict,
					Text: fmt.Sprintf("%q is not in use in %s: pass the new number to its next user", args[0], t)}
			case err != nil:
				return t.Failure(err)
			}
			g.Log.Note("%q has the limit %d until it is unused for a moment. Its next user then sets the limit, so "+
				"change it in the programs too", args[0], n)
			return nil
		},
	}
}
