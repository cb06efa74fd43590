package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
)

// examined is what the exercise needs to know about a backend.
type examined struct {
	cmdkit.Target        // with its password, since a pipe can be read only once
	store         string // see driver.Named
	obstacle      string // why its locks cannot be tried; empty: they can
}

// examine checks a backend. It returns at least one finding. Each check has its own timeout, so that a slow one does
// not hide the others.
func examine(ctx context.Context, g *cmdkit.Globals, t cmdkit.Target, ttl time.Duration) ([]driver.Finding, examined) {
	var l checkup.List
	e := examined{Target: t}
	check := func(f func(context.Context)) {
		ctx, stop := context.WithTimeout(ctx, g.Timeout)
		defer stop()
		f(ctx)
	}
	scan := func(f func(context.Context)) {
		ctx, stop := g.Listing(ctx)
		defer stop()
		f(ctx)
	}
	d, err := g.Open(ctx, t, func(ctx context.Context, url, prefix string) (driver.Driver, error) {
		e.URL = url
		e.Shared = true // so that no password is added again
		return backend.OpenExisting(ctx, url, prefix)
	})
	if backend.Unused(err) {
		l.Warn("directory", "nothing, if this is the right path: the first pawl run creates it",
			"%s does not exist", t)
		scan(func(ctx context.Context) { examineMigration(ctx, g, &l, t) })
		e.obstacle = "the directory does not exist, and doctor creates none: the first pawl run does"
		return l, e
	}
	if err == nil {
		defer d.Close()
	}
	inspector, _ := d.(driver.Inspector)
	var probeErr error
	if inspector != nil {
		check(func(ctx context.Context) { probeErr = probe(ctx, inspector) })
	}
	if err != nil {
		l.Fail("connection", backend.ConnectionRemedy(err), "%s", console.OneLine(err.Error()))
		e.obstacle = "there is no connection"
		return l, e
	}
	l.Fine("connection", "connected to %s", t)
	e.store = storeOf(d)
	check(func(ctx context.Context) {
		if server := backend.Server(ctx, t.Parsed(), d); server != "" {
			l.Fine("server", "%s", server)
		}
	})
	if examiner, ok := d.(driver.Examiner); ok {
		check(func(ctx context.Context) { l = append(l, examiner.Examine(ctx, ttl)...) })
	} else {
		check(func(ctx context.Context) { l = append(l, backend.ExamineLayout(ctx, e.URL, ttl)...) })
	}
	ctx = callctx.ForWrite(ctx) // The remaining checks are about the primary too.
	scan(func(ctx context.Context) { examineMigration(ctx, g, &l, t) })
	if inspector != nil && !backend.Unused(probeErr) { // Examine reports missing tables
		check(func(ctx context.Context) { examineLatency(ctx, &l, inspector, ttl) })
		if probeErr == nil {
			scan(func(ctx context.Context) { examineLeftovers(ctx, g, &l, inspector) })
		}
	}
	if backend.Unused(probeErr) {
		e.obstacle = "the tables do not exist, and doctor creates none: the first pawl run does"
	}
	return l, e
}

// storeOf returns what d calls its backend, or "".
func storeOf(d driver.Driver) string {
	if named, ok := d.(driver.Named); ok {
		return named.Store()
	}
	return ""
}

// probe reads a lock that does not exist.
func probe(ctx context.Context, i driver.Inspector) error {
	_, err := i.Inspect(ctx, "pawl doctor "+rand.Text())
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// examineLatency measures the round trip time.
func examineLatency(ctx context.Context, l *checkup.List, i driver.Inspector, ttl time.Duration) {
	var trips []time.Duration
	for range 5 {
		begin := time.Now()
		if err := probe(ctx, i); err != nil {
			l.Fail("round trip", "check the server, and the user's privileges if it has denied access", "cannot read a lock: %v", err)
			return
		}
		trips = append(trips, time.Since(begin))
	}
	slices.Sort(trips)
	trip := trips[len(trips)/2]
	shown := trip.Round(max(trip/100, time.Microsecond))
	const remedy = "use a backend with lower latency or less load, or a longer TTL"
	switch {
	case trip > ttl/6:
		l.Fail("round trip", remedy,
			"a request takes %v: with a TTL of %v, one slow renewal loses a lease", shown, ttl)
	case trip > ttl/30:
		l.Warn("round trip", remedy,
			"a request takes %v: with a TTL of %v, a few slow renewals in a row lose a lease", shown, ttl)
	default:
		l.Fine("round trip", "a request takes %v, well within a TTL of %v", shown, ttl)
	}
}

// maxScanned bounds the search for leftovers, so that it does not slow the backend down.
const maxScanned = 10_000

// examineLeftovers finds locks that never expire.
func examineLeftovers(ctx context.Context, g *cmdkit.Globals, l *checkup.List, i driver.Inspector) {
	var left []string
	n := 0
	for r, err := range i.List(ctx, "") {
		if errors.Is(err, errors.ErrUnsupported) {
			return
		}
		if err != nil {
			l.NotChecked("leftovers", err)
			return
		}
		if slices.ContainsFunc(r.Holds, func(h driver.HeldBy) bool { return h.Remaining < 0 }) {
			g.AllowName(r.Name)
			left = append(left, console.Field(r.Name))
		}
		n++
		if n == maxScanned {
			break
		}
	}
	if len(left) == 0 {
		l.Fine("leftovers", "every lock expires")
		return
	}
	const maxShown = 5
	names := strings.Join(left[:min(maxShown, len(left))], ", ")
	if len(left) > maxShown {
		names += ", …"
	}
	l.Warn("leftovers", "find the holder with pawl inspect, and force-release a dead one with pawl unlock; "+
		"first check that its key is not an application's data",
		"%d of %d locks have no TTL, and stay held if their holder dies: %s", len(left), n, names)
}

// examineMigration fails if a dry run finds anything to migrate, and warns if it finds results without a backup. Other
// checks report a backend that cannot be read.
func examineMigration(ctx context.Context, g *cmdkit.Globals, l *checkup.List, t cmdkit.Target) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	found, unsaved := false, 0
	const dryRun = true
	err := g.Migrate(ctx, t, dryRun, func(i migration.Item) {
		if i.What == migration.Backup {
			unsaved++
		} else if i.State != migration.Present {
			found = true
			stop()
		}
	})
	if found {
		l.Fail("migration", "stop the processes that have written it, and run pawl migrate with the same backend and prefix",
			"this backend has data in stored format 1, which this version does not read")
	} else if errors.Is(err, backend.ErrOldDatabase) {
		l.Fail("migration", "repair the file and run pawl migrate, or delete it", "%s", console.OneLine(err.Error()))
	}
	if unsaved > 0 {
		l.Warn("backups", "run pawl migrate with the same backend and prefix",
			"results without a backup: %d; if the server evicts one, its Once or its job can run again", unsaved)
	}
}
