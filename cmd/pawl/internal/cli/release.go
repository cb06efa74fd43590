package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

const ticketVariable = "PAWL_TICKET"

func newRelease(g *globals) *cobra.Command {
	c := &cobra.Command{
		Use:   "release [flags] [TICKET]",
		Short: "Release the lock of pawl acquire",
		Long: `Release the hold for which pawl acquire has printed a ticket, and never a later one.

The ticket is the argument or the content of --ticket-file, or else the value of
PAWL_TICKET. Pass the same --backend and --prefix as to pawl acquire.

Exit codes: 0 released, 75 the hold had ended, so others may have held the lock
during your work, 64 usage error, 69 the backend cannot be reached (try again),
77 the backend denies access.`,
		Example: `  pawl release --ticket-file deploy.ticket
  pawl release "$TICKET"`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			text, source, err := ticketText(c, args)
			if err != nil {
				return usage("release: %v", err)
			}
			k, err := parseTicket(text)
			if err != nil {
				return usage("release: %s %v", source, err)
			}
			return g.release(c.Context(), k)
		},
	}
	c.Flags().String("ticket-file", "", "read the ticket from `FILE`; - is the standard input")
	return c
}

// ticketText returns the ticket as it was given, and where.
func ticketText(c *cobra.Command, args []string) (text, source string, err error) {
	file := c.Flag("ticket-file")
	variable, variableSet := os.LookupEnv(ticketVariable)
	switch {
	case file.Changed && len(args) > 0:
		return "", "", errors.New("both --ticket-file and a TICKET are given: choose one")
	case file.Value.String() == "-":
		content, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 1<<20))
		return string(textfile.Decode(content)), "the standard input", err
	case strings.HasPrefix(file.Value.String(), ticketPrefix) && !textfile.IsRegular(file.Value.String()):
		return "", "", errors.New("--ticket-file takes a path: pass the ticket itself without that flag")
	case file.Changed:
		content, err := textfile.Read(file.Value.String())
		return string(content), "--ticket-file", err
	case len(args) > 0 && textfile.IsRegular(args[0]):
		return "", "", errors.New("TICKET is the name of a file: pass it with --ticket-file")
	case len(args) > 0:
		return args[0], "TICKET", nil
	case variableSet:
		return variable, ticketVariable, nil
	}
	return "", "", errors.New("the ticket is missing (is a variable unset?): give TICKET, --ticket-file or " + ticketVariable)
}

// release connects to the backend and releases the hold of k.
func (g *globals) release(ctx context.Context, k ticket) error {
	locks, t, err := g.client(ctx)
	if err != nil {
		return err
	}
	defer closeSoon(locks)
	if t.kind != k.Kind {
		return usage("release: the ticket is for a %s backend, not for %s: pass the same --backend as to pawl acquire",
			k.Kind, t)
	}
	err = g.releaseHold(ctx, locks.With(pawl.Options{Logger: g.log.clientLogger()}), k)
	switch {
	case err == nil:
		g.log.detail("%q: released", k.Name)
		return nil
	case !errors.Is(err, pawl.ErrNotHeld) && !errors.Is(err, pawl.ErrLost):
		return t.failure(err)
	case t.digest() != k.Backend:
		return &failure{code: exitLost, text: fmt.Sprintf("%q: the hold is not in %s. pawl acquire had another "+
			"--backend or --prefix, where it may still exist (exit %d)", k.Name, t, exitLost)}
	}
	return &failure{code: exitLost, text: fmt.Sprintf("%q: the hold has already ended: it has expired, or was released "+
		"or force-released (exit %d)", k.Name, exitLost)}
}

func (g *globals) releaseHold(ctx context.Context, locks *pawl.Client, k ticket) error {
	ctx, stop := context.WithTimeout(ctx, g.timeout)
	defer stop()
	lease, err := locks.Attach(ctx, string(k.Hold))
	if err != nil {
		return err
	}
	return lease.Unlock()
}
