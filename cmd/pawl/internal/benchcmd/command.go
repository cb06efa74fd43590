// Package benchcmd is the command "pawl bench".
package benchcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/loadworker"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// codeWorse is the exit code when something is worse than in --compare's file.
const codeWorse = 3

func exit(code int, format string, args ...any) error {
	return console.Exit("bench", code, fmt.Errorf(format, args...))
}

// workerFlag makes this program a worker process. It is internal.
const workerFlag = "as-worker"

type options struct {
	backends, cases []string
	source          string // of backends: the flag or the variable
	rounds          int
	length, warmup  time.Duration
	json, classic   bool
	html, compare   string
	tolerance       float64
	profile         string
	console.Globals
}

// openers are the clients: pawl alone.
var openers = map[string]bench.Opener{"pawl": bench.Pawl(bench.OpenStore)}

// Command is `pawl bench`. Its errors are *console.ExitError.
func Command() *cobra.Command {
	var o options
	var asWorker bool
	cmd := &cobra.Command{
		Use:   "bench [flags]",
		Short: "Measure throughput, wait times, fairness and backend load",
		Long: `Measure locks over one or several backends, beside each other: each round runs in processes of
its own, the rounds of all backends are interleaved, and the figures are medians with their spread.
The backend's commands are read from its own counters. Load is closed: each goroutine locks again
when it has unlocked.

The names of the locks begin with "bench:". If a round is cut off, its locks are left to expire.
Unused rows of pawl's own tables, and records on Kubernetes and S3, stay until a program that locks
there cleans them up. Rows of ShedLock's table and of a table of tokens, and semaphores in
Redisson's layout, stay until you delete them.

Cases:
` + caseList() + `
Exit code: 0; 3 if something is worse than in --compare's file; 64 for bad flags; 69 if a backend cannot
be used (the others are measured all the same); 130 after Ctrl-C, with what was done until then.`,
		Example: `  pawl bench --backend redis://localhost:6379
  pawl bench --backend redis://localhost --backend postgres://localhost/app --case hot-1,handover
  pawl bench --backend redis://localhost --classic-table
  pawl bench --json >old.json; pawl bench --compare old.json --tolerance 0.2`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return exit(console.Usage, "unexpected argument %q: it takes flags only", args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if asWorker {
				bench.Worker(cmd.InOrStdin(), console.Unfiltered(cmd.OutOrStdout()), openers)
				return nil
			}
			o.Globals = console.GlobalsOf(cmd)
			return o.run(cmd)
		},
	}
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return exit(console.Usage, "%w", err) })
	f := cmd.Flags()
	f.SortFlags = false
	f.StringArrayVar(&o.backends, "backend", nil,
		"`URL` of a backend, repeated for several (default: PAWL_BACKEND, else a fresh directory)")
	f.StringSliceVar(&o.cases, "case", nil, "measure this case, repeated or with commas (default all)")
	f.IntVar(&o.rounds, "rounds", 3, "rounds of each backend, interleaved")
	o.length, o.warmup = time.Second, 300*time.Millisecond
	f.Var((*console.Duration)(&o.length), "duration", "length of a round")
	f.Var((*console.Duration)(&o.warmup), "warmup", "unmeasured time before each round")
	f.BoolVar(&o.json, "json", false, "print a JSON array, one object a case and backend")
	f.StringVar(&o.html, "html", "", "write a page with charts to `FILE` too")
	f.StringVar(&o.compare, "compare", "", "say what changed since `FILE`, which --json wrote")
	f.Float64Var(&o.tolerance, "tolerance", 0.1, "with --compare: the regression to tolerate, as a fraction")
	f.BoolVar(&o.classic, "classic-table", false,
		"print mean response and requests per second at 1,000 concurrent, a line a backend")
	f.StringVar(&o.profile, "profile", "",
		"write CPU, allocation, block and mutex profiles of each case to `DIRECTORY`, from rounds that do not count")
	f.BoolVar(&asWorker, workerFlag, false, "")
	f.MarkHidden(workerFlag)
	var names []string
	for _, c := range bench.Cases() {
		names = append(names, c.Name)
	}
	cmd.RegisterFlagCompletionFunc("case", cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func caseList() string {
	var b strings.Builder
	for _, c := range bench.Cases() {
		fmt.Fprintf(&b, "  %-17s %s\n", c.Name, c.About)
	}
	return b.String()
}

// plan checks the flags. Paths and URLs that cannot work are reported before anything is measured.
func (o *options) plan(cmd *cobra.Command) (*bench.Plan, error) {
	if o.rounds < 1 || o.length < time.Millisecond || o.warmup < 0 || o.tolerance < 0 {
		return nil,
			exit(console.Usage, "--rounds and --duration must be above zero, --warmup and --tolerance not below it")
	}
	if o.classic && len(o.cases) == 0 {
		o.cases = bench.ClassicCases()
	}
	p := &bench.Plan{Openers: openers, Rounds: o.rounds, For: o.length, Warmup: o.warmup, Timeout: o.Timeout,
		Profile: o.profile}
	for _, c := range bench.Cases() {
		if len(o.cases) == 0 || slices.Contains(o.cases, c.Name) {
			p.Cases = append(p.Cases, c)
		}
	}
	for _, name := range o.cases {
		if !slices.ContainsFunc(p.Cases, func(c bench.Case) bool { return c.Name == name }) {
			return nil, exit(console.Usage, "no case is called %q; there are:\n%s", console.Word(name), caseList())
		}
	}
	names := map[string]int{}
	for _, raw := range o.backends {
		raw, err := backend.Normalize(raw)
		if err != nil {
			return nil, exit(console.Usage, "%s: %w", o.source, err)
		}
		if len(o.backends) == 1 { // with several, the password could reach the wrong server
			if raw, err = backend.WithPassword(raw, o.PasswordFile); err != nil {
				return nil, exit(console.Usage, "%w", err)
			}
		}
		name := backend.Kind(raw)
		if names[name]++; names[name] > 1 {
			name = fmt.Sprintf("%s %d", name, names[name])
		}
		p.Targets = append(p.Targets, bench.Target{Client: "pawl", Backend: name, URL: raw})
	}
	if o.profile != "" {
		if err := os.MkdirAll(o.profile, 0o755); err != nil {
			return nil, exit(console.Usage, "--profile: %w", err)
		}
	}
	var err error
	if p.Worker, err = loadworker.Command(cmd.CommandPath(), workerFlag); err != nil {
		return nil, exit(console.Internal, "%w", err)
	}
	return p, nil
}

func (o *options) run(cmd *cobra.Command) (err error) {
	o.source = "--backend"
	if len(o.backends) == 0 {
		o.source, o.backends = backend.URLVariable, []string{os.Getenv(backend.URLVariable)}
		if o.backends[0] == "" {
			dir, err := os.MkdirTemp("", "pawl-bench-")
			if err != nil {
				return exit(console.Internal, "make a temporary directory: %w", err)
			}
			defer os.RemoveAll(dir)
			o.backends[0] = backend.Temporary(dir)
		}
	}
	p, err := o.plan(cmd)
	if err != nil {
		return err
	}
	var old []bench.Result
	if o.compare != "" {
		text, err := textfile.Read(o.compare)
		if err == nil {
			err = json.Unmarshal(text, &old)
		}
		if err != nil {
			return exit(console.Usage, "--compare: %w", err)
		}
	}
	var html *os.File
	if o.html != "" {
		if html, err = os.Create(o.html); err != nil {
			return exit(console.Usage, "--html: %w", err)
		}
		defer html.Close()
	}
	stderr := cmd.ErrOrStderr()
	line := console.NewProgress(stderr, o.Quiet)
	p.Progress = func(text string) {
		if !line.Show(text) && !o.Quiet {
			fmt.Fprintln(stderr, text)
		}
	}
	p.Note = func(text string) {
		line.Clear()
		fmt.Fprintln(stderr, "pawl: bench: "+console.Escape(text))
	}
	ctx, stop := console.Interruptible(cmd.Context())
	defer stop()
	o.announce(p)
	rs, cut := p.Run(ctx)
	line.Clear()
	if err := o.print(cmd.OutOrStdout(), html, rs); err != nil {
		return exit(console.Internal, "%w", err)
	}
	if cut != nil {
		code, _ := console.Interrupted(ctx)
		return exit(code, "%w: what is above was done until then", cut)
	}
	if o.compare != "" {
		if err := o.compareWith(cmd, old, rs); err != nil {
			return err
		}
	}
	return failures(rs)
}

// compareWith prints rs beside the old results, and fails if one is worse than the tolerance allows.
func (o *options) compareWith(cmd *cobra.Command, old, rs []bench.Result) error {
	out := cmd.OutOrStdout()
	if o.json {
		out = cmd.ErrOrStderr()
	}
	worse, err := bench.Compare(out, old, rs, o.tolerance)
	if err != nil {
		return exit(console.Internal, "%w", err)
	}
	if len(worse) > 0 {
		return exit(codeWorse, "worse by more than %.0f %%: %s", 100*o.tolerance, strings.Join(worse, "; "))
	}
	return nil
}

// failures returns an error that names each backend that could not be measured, or nil.
func failures(rs []bench.Result) error {
	failed := map[string]string{}
	for _, r := range rs {
		if r.Error != "" {
			failed[r.Backend] = r.Error
		}
	}
	if len(failed) > 0 {
		var texts []string
		for name, text := range failed {
			texts = append(texts, name+": "+text)
		}
		slices.Sort(texts)
		return exit(console.Unavailable, "%s", strings.Join(texts, "; "))
	}
	return nil
}

func (o *options) print(w io.Writer, html *os.File, rs []bench.Result) error {
	if html != nil {
		if err := errors.Join(bench.HTML(html, rs, time.Now()), html.Close()); err != nil {
			return fmt.Errorf("write the page: %w", err)
		}
	}
	switch {
	case o.json:
		return bench.JSON(console.JSONWriter{Writer: w}, rs)
	case o.classic:
		return bench.ClassicTable(w, rs)
	}
	return bench.Table(w, rs)
}
