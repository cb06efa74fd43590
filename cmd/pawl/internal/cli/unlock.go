package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

func newUnlock(g *cmdkit.Globals) *cobra.Command {
	var token string
	c := &cobra.Command{
		Use:   "unlock [--token TOKEN] NAME",
		Short: "Force-release a lock whose holder is dead",
		Long: `Force-release the lock NAME, so that the next waiter can acquire it.

Use it when the holder has died and its lease has not expired yet. A live holder
notices only at its next renewal, and works beside the new holder until then:
stop it instead. For a job, this also releases the tick, which another node then
takes over.

With layout=plain on Redis, every string key counts as a lock, so a force-release
can delete an application's data. pawl warns of that unless you pass --token.

pawl shows the holder and asks for confirmation. A script passes --token, so that
it cannot release the lock of a later holder. It never removes the stored result
of a Once: see 'pawl delete-result'.

Exit code 0: released; 1: the lock has no holder or another one, or you said no.`,
		Example: `  pawl unlock deploy
  pawl unlock --token 42 deploy`,
		DisableFlagsInUseLine: true,
		Args:                  cobra.ExactArgs(1),
		ValidArgsFunction:     g.CompleteName,
		RunE: func(c *cobra.Command, args []string) error {
			name := args[0]
			if err := g.CheckName(name); err != nil {
				return err
			}
			token = strings.TrimSpace(token)
			if token == "" && c.Flags().Changed("token") {
				return exit.Usagef("--token is empty (is a variable unset?): to see the holder and its token, omit the flag")
			}
			locks, r, err := g.Read(c.Context())
			if err != nil {
				return err
			}
			defer cmdkit.CloseSoon(locks)
			ctx, stop := context.WithTimeout(c.Context(), g.Timeout)
			defer stop()
			i, err := locks.Inspect(callctx.ForWrite(ctx), name)
			if err != nil {
				return r.Target.Failure(err)
			}
			i.Name = name
			if i.Result != nil {
				return proposeDeletion(r.Target, i, exit.Conflict)
			}
			if len(i.Holders) == 0 {
				return &exit.Failure{Code: exit.Conflict, Text: fmt.Sprintf("%q is free in %s", name, r)}
			}
			h, err := chooseHold(r.Target, i, token, c.InOrStdin(), c.OutOrStdout())
			if err != nil {
				return err
			}
			ctx, stop = context.WithTimeout(c.Context(), g.Timeout) // the prompt may have used up the first timeout
			defer stop()
			switch warning, err := watch.Steal(ctx, locks, name, h); {
			case errors.Is(err, pawl.ErrNotHeld):
				return &exit.Failure{Code: exit.Conflict,
					Text: fmt.Sprintf("%q is free or has another holder by now, in %s", name, r)}
			case err != nil:
				return r.Target.Failure(err)
			case warning != "":
				g.Log.Warn("%s", warning)
			}
			g.Log.Detail("%q: force-released from %s", name, cmdkit.DescribeHolder(h))
			return nil
		},
	}
	c.Flags().StringVar(&token, "token", "", "release only the hold with this fencing `TOKEN`, without asking;\n"+
		"for a hold without a token, pass the id that 'pawl inspect' shows")
	return c
}

// chooseHold returns the hold of i with the given token or, without a token, the only one if the user confirms.
func chooseHold(t cmdkit.Target, i pawl.Info, token string, in io.Reader, out io.Writer) (pawl.Holder, error) {
	var none pawl.Holder
	if token != "" {
		at := slices.IndexFunc(i.Holders, func(h pawl.Holder) bool { return token == cmdkit.TokenOrID(h) || token == h.ID })
		if at < 0 {
			return none, noSuchToken(t, i, token)
		}
		return i.Holders[at], nil
	}

	h := i.Holders[0]
	if h.Refusal != nil {
		return none, refusal(t, i.Name, h)
	}
	if !console.IsTerminal(in) || len(i.Holders) > 1 {
		return none, &exit.Failure{Code: exit.Usage,
			Text: fmt.Sprintf("%q: %s. %sTo force-release this hold, run%s:", i.Name, cmdkit.HeldBy(i.Holders), dataWarning(h),
				cmdkit.PasswordNote(t)),
			Hint: unlockCommand(t, i.Name, h)}
	}

	show(out, i, t.String())
	if h.Foreign {
		fmt.Fprintf(out, "\n%s", watch.DataWarning)
	}
	if !console.Confirm(in, out, "If the holder is alive, the next one will work beside it. Force-release?") {
		return none, &exit.Failure{Code: exit.Conflict, Text: fmt.Sprintf("%q: not released", i.Name)}
	}
	return h, nil
}

// noSuchToken is the error for a token that no hold of i shows. A Redlock often cannot tell the token of a hold.
func noSuchToken(t cmdkit.Target, i pawl.Info, token string) error {
	at := slices.IndexFunc(i.Holders, func(h pawl.Holder) bool { return h.Token == 0 })
	if at < 0 {
		return &exit.Failure{Code: exit.Conflict,
			Text: fmt.Sprintf("%q: no hold has the token %s: %s", i.Name, console.Field(token), cmdkit.HeldBy(i.Holders))}
	}
	if h := i.Holders[at]; h.Refusal != nil {
		return refusal(t, i.Name, h)
	}
	return &exit.Failure{Code: exit.Conflict,
		Text: fmt.Sprintf("%q: %s. %sThe backend shows no token for this hold. If it is the one you mean, run%s:", i.Name,
			cmdkit.HeldBy(i.Holders[at:at+1]), dataWarning(i.Holders[at]), cmdkit.PasswordNote(t)),
		Hint: unlockCommand(t, i.Name, i.Holders[at])}
}

// refusal is the error for a hold that the backend would refuse to force-release.
func refusal(t cmdkit.Target, name string, h pawl.Holder) error {
	return t.Failure(fmt.Errorf("%q cannot be force-released: %w", name, h.Refusal))
}

// dataWarning returns a sentence and a space if h may be an application's data, and otherwise "".
func dataWarning(h pawl.Holder) string {
	if h.Foreign {
		return watch.DataWarning + " "
	}
	return ""
}

func unlockCommand(t cmdkit.Target, name string, h pawl.Holder) string {
	return fmt.Sprintf("  pawl unlock %s --token %s %s", t.Flags(), watch.Quote(cmdkit.TokenOrID(h)), cmdkit.NameOperand(name))
}
