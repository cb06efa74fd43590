package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
)

// handlerAhead is the default of fence.Handler.Ahead.
const handlerAhead = 24 * time.Hour

func newRaise(g *cmdkit.Globals) *cobra.Command {
	return &cobra.Command{
		Use:   "raise NAME TOKEN",
		Short: "Advance the fencing tokens of a lock beyond TOKEN",
		Long: `Acquire the lock NAME briefly, and make all its later fencing tokens larger than
TOKEN. Tokens count microseconds since 1970; TOKEN may be ten years ahead at most.

Use it when a resource has recorded a token that was never granted, and therefore
rejects the real holders; its errors name that token. Never lower the resource's
high-water mark instead: a delayed write of an old holder would be accepted.

By default a fence.Handler rejects tokens that are more than a day ahead of the
clock, so pawl warns about such a TOKEN.

Exit code 0: done; 1: the lock is held for longer than --store-timeout.`,
		Example: "  pawl raise stock:1001 1790000000000000",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			token, err := strconv.ParseInt(strings.TrimSpace(args[1]), 10, 64)
			if err != nil || token < 1 {
				return exit.Usagef("TOKEN must be a whole number above 0")
			}
			if err := g.CheckName(args[0]); err != nil {
				return err
			}
			return raise(c.Context(), g, c.OutOrStdout(), args[0], token)
		},
	}
}

// raise is raiseToken, except that a signal lets it release the lock before the program ends.
func raise(ctx context.Context, g *cmdkit.Globals, out io.Writer, name string, token int64) error {
	ctx, stop := console.Interruptible(ctx)
	defer stop()
	err := raiseToken(ctx, g, out, name, token)
	if code, cause := console.Interrupted(ctx); err != nil && cause != nil {
		return console.Exit("raise", code, cause)
	}
	return err
}

func raiseToken(ctx context.Context, g *cmdkit.Globals, out io.Writer, name string, token int64) error {
	t, err := g.Target()
	if err != nil {
		return err
	}
	d, err := g.Open(ctx, t, backend.Open)
	if err != nil {
		return err
	}
	locks := pawl.New(d)
	defer locks.Close()
	ctx, stop := context.WithTimeout(ctx, g.Timeout)
	defer stop()
	raiser, ok := d.(driver.Raiser)
	if !ok {
		return exit.Usagef("raise: the tokens of this backend cannot be advanced: " +
			"give the resource another name. For a quorum, run pawl raise on each server")
	}
	if accepted := time.UnixMicro(token).Add(-handlerAhead); time.Now().Before(accepted) &&
		token <= time.Now().Add(driver.RaiseLimit).UnixMicro() {
		g.Log.Warn("token %d is more than a day ahead of the clock: by default, a service with a fence.Handler "+
			"refuses every holder of %q until %s", token, name,
			accepted.UTC().Format("2006-01-02 15:04 MST"))
	}
	h := driver.Hold{Kind: driver.Exclusive, Name: name, Permits: 1, TTL: pawl.DefaultTTL}
	l, err := locks.Mutex(name).Lock(ctx)
	if errors.Is(err, pawl.ErrMismatch) {
		h.Kind = driver.Write
		l, err = locks.RWMutex(name).Lock(ctx)
	}
	if held, ok := errors.AsType[*pawl.HeldError](err); ok {
		return &exit.Failure{Code: exit.Conflict, Text: fmt.Sprintf("%q: %s", name, cmdkit.HeldBy([]pawl.Holder{held.Holder}))}
	} else if err != nil {
		return t.Failure(err)
	}
	defer l.Unlock()
	h.ID, h.Token = l.ID(), l.Token()
	if err := raiser.Raise(ctx, h, token); err != nil {
		return t.Failure(err)
	}
	if token <= h.Token {
		_, err = fmt.Fprintf(out, "nothing to raise: the tokens of %q have already reached %d\n", name, h.Token)
	}
	return err
}
