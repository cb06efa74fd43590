package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
)

func newInspect(g *globals) *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "inspect NAME",
		Short: "Show who holds a lock",
		Long: `Show who holds the lock NAME, and how many wait for it.

Exit code 0: it is held; 1: it is free. That may change at any moment.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: g.completeName,
		RunE: func(c *cobra.Command, args []string) error {
			if err := g.checkName(args[0]); err != nil {
				return err
			}
			locks, r, err := g.read(c.Context())
			if err != nil {
				return err
			}
			defer locks.Close()
			ctx, stop := context.WithTimeout(c.Context(), g.timeout)
			defer stop()
			i, err := locks.Inspect(ctx, args[0])
			if err != nil {
				return r.target.failure(err)
			}
			i.Name = args[0]
			if asJSON {
				e := newEntry(i)
				e.Backend = backend.Public(r.target.url)
				err = json.NewEncoder(console.JSONWriter{Writer: c.OutOrStdout()}).Encode(e)
			} else {
				err = show(c.OutOrStdout(), i, r.String())
			}
			if err == nil && len(i.Holders) == 0 {
				return &failure{code: 1}
			}
			return err
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print a JSON object")
	return c
}

// show prints a lock of the backend called where.
func show(w io.Writer, i pawl.Info, where string) (err error) {
	line := func(key string, value any) { _, err = fmt.Fprintf(w, "%-9s %v\n", key+":", value) }
	line("name", field(i.Name))
	line("backend", where)
	if len(i.Holders) == 0 {
		line("state", "free")
		return err
	}
	line("kind", i.Kind)
	if i.Limit > 0 {
		line("permits", i.Limit)
	}
	if i.Waiters >= 0 {
		line("waiters", i.Waiters)
	}
	for _, h := range i.Holders {
		line("holder", describeHolder(h))
		line("  id", field(h.ID))
		if h.Token != 0 {
			line("  token", h.Token)
		}
		if !h.Since.IsZero() {
			line("  since", fmt.Sprintf("%s (%s ago)", h.Since.Format(time.RFC3339), age(h)))
		}
		switch {
		case h.Remaining > 0:
			line("  ttl", console.Short(h.Remaining)+" left")
		case h.Remaining < 0:
			line("  ttl", "none: it never expires")
		}
	}
	return err
}
