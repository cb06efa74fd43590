package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/watch"
)

// follow prints every lock whose name begins with prefix, and each again when somebody else holds it or nobody does,
// until it is interrupted.
func (g *globals) follow(ctx context.Context, out io.Writer, prefix string, asJSON bool) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	locks, err := g.client(ctx)
	if err != nil {
		return err
	}
	defer locks.Close()
	board := watch.New(&watch.Store{Name: "ls", Client: locks, Prefix: prefix})
	defer board.Close()
	if err := g.listed(ctx, board); err != nil {
		return err
	}
	if !asJSON {
		printRow(out, []string{"NAME", "KIND", "HOLDER", "HOST", "PID", "FENCE", "AGE", "TTL", "WAITERS"})
	}
	known := map[string]string{} // who holds each name
	silent := false
	for {
		if st := board.Stores[0].State(); st.Err != nil && !silent {
			g.say.note("no answer: %v; it is asked again", st.Err)
			silent = true
		} else if st.Err == nil {
			silent = false
		}
		if !silent {
			if err := changes(out, board.View(), known, asJSON); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
		}
	}
}

// changes prints what is not as known, and notes it.
func changes(out io.Writer, v *watch.View, known map[string]string, asJSON bool) error {
	now := map[string]bool{}
	rows := slices.Clone(v.Rows)
	slices.SortFunc(rows, func(a, b watch.Row) int { return strings.Compare(a.Name, b.Name) })
	show := func(i pawl.Info) error {
		if asJSON {
			return json.NewEncoder(console.JSONWriter{Writer: out}).Encode(newEntry(i))
		}
		if len(i.Holders) == 0 {
			return printRow(out, []string{plain(i.Name), "free"})
		}
		for _, h := range i.Holders {
			if err := printRow(out, row(i, h)); err != nil {
				return err
			}
		}
		return nil
	}
	for _, r := range rows {
		i := pawl.Info{Name: r.Name, Kind: r.Kind, Limit: r.Limit, Waiters: r.Waiters}
		ids := " "
		for _, h := range r.Holds {
			i.Holders = append(i.Holders, h.Holder)
			ids += h.ID + " "
		}
		if now[r.Name] = true; known[r.Name] != ids {
			if known[r.Name] = ids; len(i.Holders) > 0 {
				if err := show(i); err != nil {
					return err
				}
			}
		}
	}
	for name := range known {
		if !now[name] {
			delete(known, name)
			if err := show(pawl.Info{Name: name}); err != nil {
				return err
			}
		}
	}
	return nil
}

// printRow prints cells under one another as far as that is known before the next ones are.
func printRow(out io.Writer, cells []string) error {
	wide := []int{28, 10, 20, 16, 8, 18, 7, 7, 0}
	var b strings.Builder
	for i, c := range cells {
		fmt.Fprintf(&b, "%-*s ", wide[i], c)
	}
	_, err := fmt.Fprintln(out, strings.TrimRight(b.String(), " "))
	return err
}
