package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// handlerAhead is the default of fence.Handler.Ahead.
const handlerAhead = 24 * time.Hour

func newRaise(g *globals) *cobra.Command {
	return &cobra.Command{
		Use:   "raise NAME TOKEN",
		Short: "Let the fencing tokens of a lock begin above TOKEN",
		Long: `Take the lock NAME for a moment, and let all its later fencing tokens be larger
than TOKEN, which is ten years ahead of the clock at most.

It is the way back when a resource has seen a token that nobody was given, and
so refuses the true holders: its refusals say which one. Never lower what the
resource remembers: a late write of an old holder would get in.

Exit code 0: done; 1: the lock is held by another for longer than --store-timeout.`,
		Example: "  pawl raise stock:1001 1790000000000000",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			token, err := strconv.ParseInt(args[1], 10, 64)
			if err != nil || token < 1 {
				return usage("%q is no fencing token: it is a whole number above 0", args[1])
			}
			return g.raise(c.Context(), args[0], token)
		},
	}
}

func (g *globals) raise(ctx context.Context, name string, token int64) error {
	ctx, stop := context.WithTimeout(ctx, g.timeout)
	defer stop()
	url, err := g.url()
	if err != nil {
		return err
	}
	store, err := g.open(ctx, url)
	if err != nil {
		return err
	}
	locks := pawl.New(store)
	defer locks.Close()
	raiser, ok := store.(driver.Raiser)
	if !ok {
		return usage("raise: the numbers of this store cannot be moved: " +
			"give the resource another name. (Of a quorum, raise them on each server.)")
	}
	if accepted := time.UnixMicro(token).Add(-handlerAhead); time.Now().Before(accepted) &&
		token <= time.Now().Add(driver.RaiseLimit).UnixMicro() {
		g.say.note("warning: token %d is more than a day ahead of the clock: a fence.Handler with the default Ahead "+
			"refuses every holder of %q until %s. Increase its Ahead", token, name,
			accepted.UTC().Format("2006-01-02 15:04 MST"))
	}
	h := driver.Hold{Kind: driver.Exclusive, Name: name, Permits: 1, TTL: pawl.DefaultTTL}
	l, err := locks.Mutex(name).Lock(ctx)
	if errors.Is(err, pawl.ErrMismatch) {
		h.Kind = driver.Write
		l, err = locks.RWMutex(name).Lock(ctx)
	}
	if held, ok := errors.AsType[*pawl.HeldError](err); ok {
		return &failure{code: exitConflict, text: fmt.Sprintf("%q: %s", name, heldBy([]pawl.Holder{held.Holder}))}
	} else if err != nil {
		return storeFailure("raise", err)
	}
	defer l.Unlock()
	h.ID, h.Token = l.ID(), l.Token()
	if err := raiser.Raise(ctx, h, token); err != nil {
		return storeFailure("raise", err)
	}
	return nil
}
