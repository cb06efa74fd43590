package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// entry is one lock, as ls and inspect print it in JSON.
type entry struct {
	Name    string        `json:"name"`
	Kind    string        `json:"kind"`
	Limit   int           `json:"limit,omitempty"`
	Waiters *int          `json:"waiters"` // null: not known
	Holders []holderEntry `json:"holders"`
	Result  *resultEntry  `json:"result,omitempty"`  // inspect only
	Backend string        `json:"backend,omitempty"` // inspect only
}

type holderEntry struct {
	ID      string     `json:"id"`
	Label   string     `json:"label,omitempty"`
	Host    string     `json:"host,omitempty"`
	PID     int        `json:"pid,omitempty"`
	Reason  string     `json:"reason,omitempty"`
	Token   int64      `json:"token,omitempty"`
	Permits int        `json:"permits,omitempty"`
	Since   *time.Time `json:"since,omitempty"`
	TTL     *int64     `json:"ttl_ms"` // null: it never expires, or not known
}

func newEntry(i pawl.Info) entry {
	e := entry{Name: i.Name, Kind: i.Kind, Limit: i.Limit, Holders: []holderEntry{}, Result: newResultEntry(i.Result)}
	if i.Waiters >= 0 {
		e.Waiters = &i.Waiters
	}
	for _, h := range i.Holders {
		o := holderEntry{ID: h.ID, Label: h.Label, Host: h.Host, PID: h.PID, Reason: h.Note, Token: h.Token,
			Permits: h.Permits}
		if !h.Since.IsZero() {
			o.Since = &h.Since
		}
		if ms := h.Remaining.Milliseconds(); h.Remaining > 0 {
			o.TTL = &ms
		}
		e.Holders = append(e.Holders, o)
	}
	return e
}

// lsColumns are the headings of ls.
var lsColumns = []string{"NAME", "KIND", "HOLDER", "HOST", "PID", "TOKEN", "AGE", "TTL", "WAITERS"}

func newLs(g *cmdkit.Globals) *cobra.Command {
	var asJSON, follow bool
	c := &cobra.Command{
		Use:     "ls [PREFIX]",
		Aliases: []string{"list"},
		Short:   "List the locks that are held",
		Long: `List the held locks whose name begins with PREFIX, sorted by name.

With --watch, poll once a second and print a lock again when its holders have
changed. A hold that begins and ends between two polls is not shown.`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: g.CompleteName,
		RunE: func(c *cobra.Command, args []string) error {
			prefix := strings.Join(args, "")
			if err := g.CheckKey("PREFIX", prefix); err != nil {
				return err
			}
			if follow {
				return lsWatch(c.Context(), g, c.OutOrStdout(), prefix, asJSON)
			}
			return ls(c.Context(), g, c.OutOrStdout(), prefix, asJSON)
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print a JSON array; with --watch, one object per line")
	c.Flags().BoolVarP(&follow, "watch", "w", false, "poll once a second, and print what has changed")
	return c
}

func ls(ctx context.Context, g *cmdkit.Globals, out io.Writer, prefix string, asJSON bool) error {
	locks, r, err := g.Read(ctx)
	if err != nil {
		return err
	}
	defer locks.Close()
	ctx, stop := g.Listing(ctx)
	defer stop()
	var found []pawl.Info
	var incomplete error // It is reported after the names that could be read.
	for i, err := range locks.List(ctx, prefix) {
		if errors.Is(err, driverkit.ErrIncomplete) && len(found) > 0 {
			incomplete = r.Target.Failure(err)
			break
		}
		if err != nil {
			return r.Target.Failure(err)
		}
		found = append(found, i)
	}
	stop()

	slices.SortFunc(found, func(a, b pawl.Info) int { return strings.Compare(a.Name, b.Name) })
	switch {
	case len(found) == 0 && prefix != "":
		g.Log.Note("no locks that begin with %q in %s", prefix, r)
	case len(found) == 0:
		g.Log.Note("no locks in %s", r)
	}
	entries, rows := []entry{}, [][]string{lsColumns}
	for _, i := range found {
		entries = append(entries, newEntry(i))
		for _, h := range i.Holders {
			rows = append(rows, row(i, h))
		}
	}
	switch {
	case asJSON:
		return cmp.Or(json.NewEncoder(console.JSONWriter{Writer: out}).Encode(entries), incomplete)
	case len(found) > 0:
		return cmp.Or(console.Table(out, rows), incomplete)
	}
	return nil
}

func row(i pawl.Info, h pawl.Holder) []string {
	orDash := func(s string) string {
		if s == "" || s == "0" {
			return "-"
		}
		return console.Field(s)
	}
	holder, since, ttl, waiters := orDash(h.Label), "-", "-", "-"
	if watch.Kept(h) {
		holder = "(minimum-hold)"
	}
	if !h.Since.IsZero() {
		since = cmdkit.Age(h)
	}
	switch {
	case h.Remaining > 0:
		ttl = console.Short(h.Remaining)
	case h.Remaining < 0:
		ttl = "never"
	}
	if i.Waiters >= 0 {
		waiters = strconv.Itoa(i.Waiters)
	}
	return []string{console.Field(i.Name), orDash(i.Kind), holder, orDash(h.Host), orDash(strconv.Itoa(h.PID)),
		orDash(strconv.FormatInt(h.Token, 10)), since, ttl, waiters}
}
