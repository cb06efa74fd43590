package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/watch"
)

func newUnlock(g *globals) *cobra.Command {
	var fence string
	c := &cobra.Command{
		Use:   "unlock [--fence TOKEN] NAME",
		Short: "Take a lock from a holder that is dead",
		Long: `Take the lock NAME from its holder, and let the next one in.

It is for a holder that has died and whose lock has not run out yet. One that
lives learns of it with its next renewal, and works on until then, beside
whoever got the lock: ask it to end instead.

pawl shows who holds the lock, and asks. A script names the hold with --fence, so
that a lock which has passed on meanwhile is not taken from its new holder.

Exit code 0: done; 1: the lock is free, somebody else's by now, or you said no.`,
		Example: `  pawl unlock deploy
  pawl unlock --fence 42 deploy`,
		DisableFlagsInUseLine: true,
		Args:                  cobra.ExactArgs(1),
		ValidArgsFunction:     g.names,
		RunE: func(c *cobra.Command, args []string) error {
			name := args[0]
			locks, err := g.client(c.Context())
			if err != nil {
				return err
			}
			defer closeSoon(locks)
			ctx, stop := context.WithTimeout(c.Context(), g.timeout)
			defer stop()
			i, err := locks.Inspect(ctx, name)
			if err != nil {
				return storeFailure("unlock", err)
			}
			i.Name = name
			h, err := choose(i, fence, c.InOrStdin(), c.OutOrStdout())
			if err != nil {
				return err
			}
			ctx, stop = context.WithTimeout(c.Context(), g.timeout) // whoever was asked took his time
			defer stop()
			switch err := locks.Steal(ctx, name, h); {
			case errors.Is(err, pawl.ErrNotHeld):
				return &failure{code: exitConflict, text: fmt.Sprintf("%q: it is free, or somebody else's by now",
					name)}
			case err != nil:
				return storeFailure("unlock", err)
			}
			g.say.detail("%q: taken from %v", name, h)
			return nil
		},
	}
	c.Flags().StringVar(&fence, "fence", "",
		"take it only from the hold with this `TOKEN`, and do not ask; "+
			"'pawl inspect' shows it as fence,\nor as id where the store has no tokens")
	c.Flags().StringVar(&fence, "token", "", "the same as --fence")
	return c
}

// choose finds the hold that is meant: the one of a token, or the only one, if the user says so.
func choose(i pawl.Info, fence string, in io.Reader, out io.Writer) (pawl.Holder, error) {
	var none pawl.Holder
	if len(i.Holders) == 0 {
		return none, &failure{code: exitConflict, text: fmt.Sprintf("%q: it is free", i.Name)}
	}
	if fence != "" {
		at := slices.IndexFunc(i.Holders, func(h pawl.Holder) bool { return fence == sign(h) || fence == h.ID })
		if at < 0 {
			return none, &failure{code: exitConflict,
				text: fmt.Sprintf("%q: not under %s any more: %s", i.Name, plain(fence), heldBy(i.Holders))}
		}
		return i.Holders[at], nil
	}
	h := i.Holders[0]
	if f, ok := in.(*os.File); !ok || !term.IsTerminal(int(f.Fd())) || len(i.Holders) > 1 {
		return none, usage("unlock: %q: %s. Say which hold is meant: pawl unlock --fence %s %s", i.Name,
			heldBy(i.Holders), watch.Quote(sign(h)), watch.Quote(i.Name)) // it is pasted into a shell
	}
	if err := show(out, i); err != nil {
		return none, err
	}
	fmt.Fprint(out, "\nIf it still works, others will work beside it. Take the lock from it? [y/N] ")
	answer, _ := bufio.NewReader(in).ReadString('\n')
	if s := strings.ToLower(strings.TrimSpace(answer)); s != "y" && s != "yes" {
		return none, &failure{code: exitConflict, text: fmt.Sprintf("%q: left as it is", i.Name)}
	}
	return h, nil
}

// sign returns what tells a hold from the others of its name.
func sign(h pawl.Holder) string {
	if h.Token == 0 {
		return h.ID
	}
	return strconv.FormatInt(h.Token, 10)
}
