package cli

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// lsWatch prints every lock whose name begins with prefix, and then each change of holders that a poll finds, until it
// is interrupted.
func lsWatch(ctx context.Context, g *cmdkit.Globals, out io.Writer, prefix string, asJSON bool) error {
	ctx, stop := process.CatchContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	locks, r, err := g.Read(ctx)
	if err != nil {
		return err
	}
	defer locks.Close()
	board := watch.New(&watch.Backend{Name: r.Target.Source, Client: locks, Prefix: prefix})
	defer board.Close()
	if err := awaitListing(ctx, g, board); err != nil {
		return err
	}
	g.Log.Note("polling %s once a second; shorter holds may be missed", r.Target)
	emit := func(i pawl.Info) error { return json.NewEncoder(console.JSONWriter{Writer: out}).Encode(newEntry(i)) }
	if !asJSON {
		console.Row(out, watchWidths, lsColumns)
		emit = func(i pawl.Info) error { return printRows(out, i) }
	}
	var holders map[string]string
	for failing := false; ; {
		err := board.Backends[0].State().Err
		if err != nil && !failing {
			g.Log.Note("%v; retrying", err)
		}
		failing = err != nil
		if !failing {
			var changed []pawl.Info
			holders, changed = diff(holders, board.View())
			for _, i := range changed {
				if err := emit(i); err != nil {
					return err
				}
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(250 * time.Millisecond): // more often than the board polls, so that no poll is skipped
		}
	}
}

// diff returns the IDs of the holders of each lock in v, and the locks whose holders differ from before.
func diff(before map[string]string, v *watch.View) (now map[string]string, changed []pawl.Info) {
	now = map[string]string{}
	for _, r := range v.Rows {
		i := pawl.Info{Name: r.Name, Kind: r.Kind, Limit: r.Limit, Waiters: r.Waiters}
		for _, h := range r.Holds {
			i.Holders = append(i.Holders, h.Holder)
			now[r.Name] += h.ID + " "
		}
		if len(i.Holders) > 0 && now[r.Name] != before[r.Name] {
			changed = append(changed, i)
		}
	}
	for name := range before {
		if now[name] == "" {
			changed = append(changed, pawl.Info{Name: name})
		}
	}
	slices.SortFunc(changed, func(a, b pawl.Info) int { return strings.Compare(a.Name, b.Name) })
	return now, changed
}

// watchWidths are fixed, since later rows are not known yet.
var watchWidths = []int{28, 10, 20, 16, 8, 18, 7, 7, 0}

func printRows(out io.Writer, i pawl.Info) error {
	if len(i.Holders) == 0 {
		return console.Row(out, watchWidths, []string{console.Field(i.Name), "free"})
	}
	for _, h := range i.Holders {
		if err := console.Row(out, watchWidths, row(i, h)); err != nil {
			return err
		}
	}
	return nil
}
