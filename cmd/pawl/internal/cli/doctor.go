package cli

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/checkup"
)

func newDoctor(g *globals) *cobra.Command {
	var asJSON, strict bool
	ttl := 30 * time.Second
	c := &cobra.Command{
		Use:   "doctor [URL]",
		Short: "Find what would make the locks of a store unsafe or slow",
		Long: `Look at the store as it is now, and say what would make its locks unsafe or
slow: each line is ok, a warning (a rare event breaks them) or a failure, with
the reason and what to do about it. Nothing is changed in the store.

Exit code 0: no failure; 1: a warning, with --strict; 2: a failure.`,
		Example: "  pawl doctor --backend redis://localhost:6379\n  pawl doctor --strict --json",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				g.backend = args[0]
			}
			url, err := g.url()
			if err != nil {
				return err
			}
			if _, err := backend.Scheme(url); err != nil {
				return storeFailure("open", err)
			}
			if ttl < 6*time.Millisecond {
				return usage("--ttl must be at least 6ms")
			}
			found := g.examine(c.Context(), url, ttl)
			if asJSON {
				err = reportJSON(c.OutOrStdout(), backend.Redact(url), found)
			} else {
				err = report(c.OutOrStdout(), found)
			}
			worst := slices.MaxFunc(found, func(a, b driver.Finding) int { return int(a.Level) - int(b.Level) }).Level
			switch {
			case err != nil:
				return err
			case worst == driver.Failure:
				return &failure{code: 2}
			case worst == driver.Warning && strict:
				return &failure{code: 1}
			}
			return nil
		},
	}
	f := c.Flags()
	f.BoolVar(&asJSON, "json", false, "as a JSON object")
	f.BoolVar(&strict, "strict", false, "exit with 1 if there is a warning")
	f.Var((*duration)(&ttl), "ttl", "the `TTL` of the locks that the store is for")
	return c
}

// examine looks at a store. It returns at least one finding.
func (g *globals) examine(ctx context.Context, url string, ttl time.Duration) []driver.Finding {
	var l checkup.List
	d, err := g.open(ctx, url)
	if err != nil {
		l.Fail("connection", "mend what the message names", "%s", err)
		return l
	}
	defer d.Close()
	l.Fine("connection", "the store answers")
	ctx, stop := context.WithTimeout(ctx, g.timeout)
	defer stop()
	if e, ok := d.(driver.Examiner); ok {
		l = append(l, e.Examine(ctx, ttl)...)
	}
	if i, ok := d.(driver.Inspector); ok {
		examineTrip(ctx, &l, i, ttl)
		examineLeftovers(ctx, &l, i)
	}
	return l
}

// examineTrip measures how long a question takes. The first one may have to connect, and does not count.
func examineTrip(ctx context.Context, l *checkup.List, i driver.Inspector, ttl time.Duration) {
	var trips []time.Duration
	for range 6 {
		begin := time.Now()
		if _, err := i.Inspect(ctx, "pawl doctor "+rand.Text()); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			l.Fail("round trip", "see the error", "the store does not say who holds a name: %v", err)
			return
		}
		trips = append(trips, time.Since(begin))
	}
	trips = trips[1:]
	slices.Sort(trips)
	trip := trips[len(trips)/2]
	shown := trip.Round(max(trip/100, time.Microsecond))
	const remedy = "use a store that is nearer or less busy, or locks with a longer TTL"
	switch {
	case trip > ttl/6:
		l.Fail("round trip", remedy,
			"a question takes %v: with a TTL of %v leases are lost as soon as one renewal is slow", shown, ttl)
	case trip > ttl/30:
		l.Warn("round trip", remedy,
			"a question takes %v, much beside a TTL of %v: a few slow renewals in a row lose a lease", shown, ttl)
	default:
		l.Fine("round trip", "a question takes %v, little beside a TTL of %v", shown, ttl)
	}
}

// looked is how many names are looked at for leftovers: a doctor must not be what makes a store slow.
const looked = 10_000

// examineLeftovers finds names that are taken for ever.
func examineLeftovers(ctx context.Context, l *checkup.List, i driver.Inspector) {
	var left []string
	n := 0
	for r, err := range i.List(ctx, "") {
		if errors.Is(err, errors.ErrUnsupported) {
			return
		}
		if err != nil {
			l.Blind("leftovers", err)
			return
		}
		if slices.ContainsFunc(r.Holds, func(h driver.HeldBy) bool { return h.Remaining < 0 }) {
			left = append(left, plain(r.Name))
		}
		if n++; n == looked {
			break
		}
	}
	if len(left) == 0 {
		l.Fine("leftovers", "no name is taken for ever")
		return
	}
	const some = 5
	names := strings.Join(left[:min(some, len(left))], ", ")
	if len(left) > some {
		names += ", …"
	}
	l.Warn("leftovers", "look with pawl inspect NAME who took it, and delete what nobody works under",
		"%d of %d names are taken without a TTL, and stay so if their holder died: %s", len(left), n, names)
}

func report(w io.Writer, found []driver.Finding) error {
	var b strings.Builder
	for _, f := range found {
		fmt.Fprintf(&b, "%-8s %s: %s\n", f.Level, f.Check, console.Escape(f.Why))
		if f.Remedy != "" {
			fmt.Fprintf(&b, "%8s %s\n", "", "-> "+console.Escape(f.Remedy))
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func reportJSON(w io.Writer, store string, found []driver.Finding) error {
	type line struct {
		Check  string `json:"check"`
		Level  string `json:"level"`
		Why    string `json:"why"`
		Remedy string `json:"remedy,omitempty"`
	}
	lines := make([]line, len(found))
	for i, f := range found {
		lines[i] = line{f.Check, f.Level.String(), f.Why, f.Remedy}
	}
	return json.NewEncoder(console.JSONWriter{Writer: w}).Encode(struct {
		Store    string `json:"store"`
		Findings []line `json:"findings"`
	}{store, lines})
}
