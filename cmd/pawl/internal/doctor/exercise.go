package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/doctor/exercise"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/memlock"
)

// exerciseJSON has the details of an exercise. Its summary is among the findings.
type exerciseJSON struct {
	Version string         `json:"version"`
	Checks  []outputLine   `json:"checks"`
	Names   []string       `json:"names"`
	Left    []leftoverJSON `json:"left"`
}

type leftoverJSON struct {
	Name string `json:"name"`
	What string `json:"what"`
	TTL  string `json:"ttl"`
}

// runExercise tries the locks of a backend. It returns an error only after a signal.
func runExercise(ctx context.Context, g *cmdkit.Globals, e examined, out *output) error {
	ctx, stop := console.Interruptible(ctx)
	defer stop()
	tryLocks(ctx, g, e, out)
	if code, err := console.Interrupted(ctx); err != nil {
		return &exit.Failure{Code: code, Text: "doctor: " + err.Error()}
	}
	return nil
}

// tryLocks prints the checks as they end, and then the findings that sum them up.
func tryLocks(ctx context.Context, g *cmdkit.Globals, e examined, out *output) {
	var l checkup.List
	const remedy = "correct that, and run this again"
	if e.obstacle != "" {
		l.Warn("exercise", remedy, "skipped: %s", e.obstacle)
		out.add(l...)
		return
	}
	host, _ := os.Hostname() // It is only shown.
	o := exercise.Options{Who: driver.Holder{Label: "pawl doctor", Host: host, PID: os.Getpid()}, Timeout: g.Timeout,
		Skew:     skewOf(e.URL),
		Started:  func(checks []string, stage, stages int) { showStage(g, checks, stage, stages) },
		Cleaning: func() { g.Log.Note("releasing the exercise's locks") }}
	ctx = callctx.ForWrite(callctx.WithScratchRoot(ctx))
	for i := range o.Drivers {
		d, err := openClient(ctx, g, e, o.Drivers[0])
		if err != nil {
			l.Warn("exercise", remedy+". Each client reads the configuration anew, so that cannot be a pipe",
				"skipped: client %d of %d cannot connect: %s", i+1, exercise.Clients, console.OneLine(err.Error()))
			out.add(l...)
			return
		}
		defer d.Close()
		o.Drivers[i] = d
	}

	details := &exerciseJSON{Version: out.version, Names: []string{}, Left: []leftoverJSON{}}
	o.Finished = func(r exercise.Result) {
		line := outputLine{Check: r.Check, Level: r.Outcome.String(), Why: r.Why, Log: r.Log}
		details.Checks = append(details.Checks, line)
		g.Log.ClearStatus()
		out.print(line)
	}
	report := exercise.Run(ctx, o)
	details.Names = append(details.Names, report.Names...)
	for _, left := range report.Left {
		details.Left = append(details.Left, leftoverJSON{left.Name, left.What, left.TTL.String()})
	}
	out.exercise = details
	describeCleanup(&l, report, e.Parsed())
	summarizeExercise(&l, report.Results)
	out.add(l...)
}

// openClient opens a driver that shares no connection with first, which is nil for the first one. It creates no table
// and no directory.
func openClient(ctx context.Context, g *cmdkit.Globals, e examined, first driver.Driver) (driver.Driver, error) {
	if memory, ok := first.(*memlock.Driver); ok {
		return memory.Share(), nil
	}
	open := backend.OpenExisting
	if e.Kind == "file" || e.Kind == "s3" {
		open = backend.Open // The other is read-only on files, and on S3 leaves the probe to the first request.
	}
	d, err := g.Open(ctx, e.Target, open)
	if err != nil {
		return nil, err
	}
	if storeOf(d) != e.store {
		d.Close()
		return nil, errors.New("the configuration now selects another backend")
	}
	return d, nil
}

// skewOf returns the parameter skew of Kubernetes and S3, or 0.
func skewOf(url string) time.Duration {
	u, err := storeurl.Parse(url)
	if err != nil {
		return 0
	}
	skew, _ := storeurl.ParseDuration(u.Params.Get("skew")) // Open has checked it.
	return skew
}

// showStage shows the progress: on a terminal in one line, and elsewhere as messages.
func showStage(g *cmdkit.Globals, checks []string, stage, stages int) {
	text := fmt.Sprintf("trying %s (step %d of %d)", strings.Join(checks, ", "), stage, stages)
	if !g.Log.Quiet && g.Log.Format != "json" && term.IsTerminal(int(os.Stderr.Fd())) {
		g.Log.SetStatus("pawl: " + text)
		return
	}
	g.Log.Note("%s", text)
}

func summarizeExercise(l *checkup.List, results []exercise.Result) {
	checks := map[exercise.Outcome][]string{}
	for _, r := range results {
		checks[r.Outcome] = append(checks[r.Outcome], r.Check)
	}
	list := func(o exercise.Outcome) string { return strings.Join(checks[o], ", ") }
	const report = "report it with the output of pawl doctor --exercise --json"
	switch {
	case len(checks[exercise.Failed]) > 0:
		l.Fail("exercise", "do not rely on these locks yet. If the messages above do not explain the cause, "+report,
			"failed: %s", list(exercise.Failed))
	case len(checks[exercise.Skipped]) > 0:
		l.Warn("exercise", "run it again, once the cause above is gone",
			"%d of %d checks were skipped, so this does not show that the locks work",
			len(checks[exercise.Skipped]), len(results))
	case len(checks[exercise.Warned]) > 0:
		l.Warn("exercise", "if it happens again, "+report, "no lock had too many holders, but see: %s",
			list(exercise.Warned))
	default:
		l.Fine("exercise", "all %d checks passed", len(results))
	}
}

// describeCleanup says what the exercise has left in the backend at url.
func describeCleanup(l *checkup.List, r exercise.Report, url backend.URL) {
	names := fmt.Sprintf("%d names that begin with %s", len(r.Names), r.Prefix)
	if records := idleRecords(url); records != "" {
		names += "; " + records
	}
	var left []string
	var ttl time.Duration
	held := false
	for _, x := range r.Left {
		left = append(left, x.Name)
		ttl = max(ttl, x.TTL)
		held = held || x.What != exercise.OnceResult
	}
	list := strings.Join(slices.Compact(left), ", ")
	switch {
	case held:
		l.Warn("cleanup", "nothing: they expire, and no application uses these names",
			"locks with a TTL of up to %v may be left on %s. The exercise has used %s", ttl, list, names)
	case len(left) > 0:
		l.Fine("cleanup", "no lock is held on the %s; the result of a Once is left to expire on %s", names, list)
	default:
		l.Fine("cleanup", "no lock is held on the %s", names)
	}
}

// idleRecords says what the backend at url keeps of a name that is no longer held, or returns "".
func idleRecords(url backend.URL) string {
	u, err := storeurl.Parse(url.Text)
	if err != nil {
		return ""
	}
	const untilCleanup = " stay until the cleanup of a later client deletes them"
	switch url.Kind {
	case "redis", "redlock":
		if u.Params.Get("layout") == "redisson" {
			return "the keys of the semaphores among them stay, as in Redisson, and may be deleted. pawl's own keys expire"
		}
		return "keys with their last tokens may stay for a day"
	case "file":
		return "a few FIFOs may" + untilCleanup
	case "kubernetes":
		return "their Leases" + untilCleanup
	case "s3":
		return "their objects" + untilCleanup
	case "postgres", "mysql", "sqlite":
		switch {
		case u.Params.Get("layout") == "shedlock":
			return "their rows stay, as all rows of ShedLock's table do"
		case u.Params.Get("tokens") != "":
			return "their rows in the table of tokens stay"
		case u.Params.Get("layout") == "":
			return "their rows" + untilCleanup
		}
	}
	return ""
}
