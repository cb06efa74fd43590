// Package seckill is the command "pawl seckill", a simulated flash sale: many buyers, few items, several server
// processes behind a load balancer, and one database. It runs the sale once for each locking strategy and compares the
// results.
package seckill

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/loadworker"
)

// codeFailed is the exit code when a safe strategy failed, or one that is expected to fail did not.
const codeFailed = 2

// serverFlag makes this program a server of the shop. It is internal.
const serverFlag = "as-server"

// Command is `pawl seckill`. Its errors are *console.ExitError.
func Command() *cobra.Command {
	o := options{canPause: loadworker.CanPause}
	var asServer bool
	cmd := &cobra.Command{
		Use:   "seckill [flags]",
		Short: "Run a flash sale on several servers: see it oversell without a lock, and not with one",
		Long: `Run a flash sale: many buyers, few items, several server processes behind a balancer, one
database. Each strategy sells from its own fresh stock, and what it sold is counted in the database
afterwards. No server is needed: by default the shop lives in SQLite files and the locks in a
directory, which are removed at the end. On Windows the locks are in a SQLite file too, and the
strategies that pause a process are left out.

With a postgres:// or mysql:// backend, stock, orders, high-water marks and locks are in tables of that
database, named pawl_seckill_ID_…, with a random ID. They are dropped at the end and at Ctrl-C, and
no other table is touched. They are unlogged if PostgreSQL would otherwise publish them for logical
replication. With every other backend only the locks are there.

Strategies:
` + strategyList() + `
Exit code: 0 if every strategy that promises not to oversell kept its promise and the broken ones
were seen to break; 2 if not; 64 for bad flags; 69 if the backend cannot be used, 77 if it
denies access; 130 or 143 after Ctrl-C or TERM; 70 for anything else.`,
		Example: `  pawl seckill
  pawl seckill --strategy none,lock,lock+token --buyers 20000
  pawl seckill --backend redis://localhost:6379 --html sale.html`,
		Args:          noArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if asServer {
				return asExit(console.Internal, serve(cmd.InOrStdin(), console.Unfiltered(cmd.OutOrStdout())))
			}
			o.Globals = console.GlobalsOf(cmd)
			return o.run(cmd)
		},
	}
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return asExit(console.Usage, err) })
	f := cmd.Flags()
	f.SortFlags = false
	f.IntVar(&o.buyers, "buyers", 100_000, "how many people want one")
	f.IntVar(&o.stock, "stock", 100, "how many there are")
	f.IntVar(&o.servers, "servers", 3, "server processes behind the balancer")
	f.StringSliceVar(&o.strategies, "strategy", nil, "sell this way, repeated or with commas (default all)")
	f.StringVar(&o.backend, "backend", "",
		"`URL` of the backend, such as redis://host:6379, "+
			"postgres://user@host/database or file:///directory (default a fresh directory)")
	f.Float64Var(&o.rate, "rate", 0, "buyers per second; 0: as fast as the shop lets them in")
	f.Uint64Var(&o.seed, "seed", 1, "same seed, same buyers")
	f.BoolVar(&o.json, "json", false, "print the result as JSON")
	f.StringVar(&o.html, "html", "", "write a page with charts to `FILE` too")
	f.BoolVar(&asServer, serverFlag, false, "")
	f.MarkHidden(serverFlag)
	cmd.RegisterFlagCompletionFunc("strategy",
		cobra.FixedCompletions(strategyNames(), cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func noArgs(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return asExit(console.Usage, fmt.Errorf("unexpected argument %q: seckill takes flags only", args[0]))
	}
	return nil
}

func strategyList() string {
	var b strings.Builder
	for _, s := range strategies {
		fmt.Fprintf(&b, "  %-14s %s\n", s.name, s.about)
	}
	return b.String()
}

func asExit(code int, err error) error {
	if err == nil {
		return nil
	}
	return console.Exit("seckill", code, err)
}

func (o *options) run(cmd *cobra.Command) (err error) {
	if cmd.Flags().Changed("backend") {
		if err := o.resolveBackend(); err != nil {
			return asExit(console.Usage, err)
		}
	}
	if err := o.check(); err != nil {
		return asExit(console.Usage, err)
	}
	chosen, left, err := o.chosen()
	if err != nil {
		return asExit(console.Usage, err)
	}
	for _, s := range left {
		o.reportSkipped(cmd.ErrOrStderr(), s.strategy, s.why)
	}
	var html *os.File
	if o.html != "" {
		if html, err = createPageFile(o.html); err != nil {
			return asExit(console.Usage, err)
		}
		defer os.Remove(html.Name()) // after success it has been renamed
		defer html.Close()
	}

	ctx, stop := console.Interruptible(cmd.Context())
	defer stop()

	dir, err := os.MkdirTemp("", "pawl-seckill-")
	if err != nil {
		return asExit(console.Internal, fmt.Errorf("make a temporary directory: %w", err))
	}
	defer os.RemoveAll(dir)
	r := &run{options: *o, id: newID(), dir: dir, own: o.backend == "", clicks: clicks(o)}
	if r.own {
		r.backend = backend.Temporary(dir)
	}
	if r.command, err = loadworker.Command(cmd.CommandPath(), serverFlag); err != nil {
		return asExit(console.Internal, err)
	}
	if scheme, err := backend.Scheme(r.backend); err == nil && isSQLServer(scheme) {
		cleanup, err := r.openServer(ctx, cmd.ErrOrStderr())
		if err != nil {
			return o.abortError(ctx, backendCode(err), err)
		}
		defer cleanup()
	}
	if chosen, err = r.supported(ctx, chosen, cmd.ErrOrStderr()); err != nil {
		return err
	}
	rep, err := r.all(ctx, chosen, cmd.ErrOrStderr())
	if err != nil {
		return o.abortError(ctx, console.Internal, err)
	}
	if err := o.print(rep, cmd.OutOrStdout(), html, r.where()); err != nil {
		return asExit(console.Internal, err)
	}
	if f := rep.failures(); f != "" {
		return asExit(codeFailed, errors.New(f))
	}
	return nil
}

// resolveBackend normalizes the URL of --backend and adds the password to it.
func (o *options) resolveBackend() (err error) {
	if o.backend, err = backend.Normalize(o.backend); err != nil {
		return fmt.Errorf("--backend: %w", err)
	}
	o.backend, err = backend.WithPassword(o.backend, o.PasswordFile)
	return err
}

// reportSkipped prints why a strategy is not run.
func (o *options) reportSkipped(stderr io.Writer, s strategy, why string) {
	if !o.Quiet {
		fmt.Fprintf(stderr, "seckill: %s is left out: %s\n", s.name, why)
	}
}

// supported tries the backend if a strategy needs it, and returns the strategies that it can run.
func (r *run) supported(ctx context.Context, chosen []strategy, stderr io.Writer) ([]strategy, error) {
	if slices.ContainsFunc(chosen, func(s strategy) bool { return s.backend }) {
		tokens, err := r.tryBackend(ctx)
		if err != nil {
			return nil, r.abortError(ctx, backendCode(err), fmt.Errorf("backend: %w", err))
		}
		if i := slices.IndexFunc(chosen, func(s strategy) bool { return s.token }); i >= 0 && !tokens {
			const why = "this backend gives no tokens"
			if len(r.strategies) > 0 {
				return nil, asExit(console.Usage, fmt.Errorf("--backend: %s: leave %s out", why, chosen[i].name))
			}
			r.reportSkipped(stderr, chosen[i], why)
			chosen = slices.Delete(slices.Clone(chosen), i, i+1)
		}
	}
	return chosen, nil
}

// abortError returns the exit error of a run that failed or was interrupted.
func (o *options) abortError(ctx context.Context, code int, err error) error {
	if c, why := console.Interrupted(ctx); c != 0 {
		code, err = c, why
	}
	return asExit(code, err)
}

func (r *run) all(ctx context.Context, chosen []strategy, stderr io.Writer) (*report, error) {
	line := console.NewProgress(stderr, r.Quiet)
	defer line.Clear()
	rep := &report{Buyers: r.buyers, Stock: r.stock, Servers: r.servers}
	for _, st := range chosen {
		line.Show(fmt.Sprintf("%-14s starting %d servers", st.name, r.servers))
		res, err := r.sale(ctx, st, func(done, sold int) {
			line.Show(fmt.Sprintf("%-14s %3d%% of the buyers served, %d sold", st.name, 100*done/len(r.clicks), sold))
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", st.name, err)
		}
		rep.Strategies = append(rep.Strategies, res)
		if res.errors > 0 {
			line.Clear()
			fmt.Fprintf(stderr, "seckill: %s: %d requests failed and were repeated, the last one: %s\n", st.name,
				res.errors, res.lastErr)
		}
	}
	return rep, nil
}

func (o *options) print(rep *report, stdout io.Writer, html *os.File, store string) error {
	if html != nil {
		if err := rep.writePage(html, o.seed, store, time.Now()); err != nil {
			return fmt.Errorf("write the page: %w", err)
		}
		if err := errors.Join(html.Chmod(0o644), html.Close()); err != nil {
			return fmt.Errorf("write the page: %w", err)
		}
		if err := os.Rename(html.Name(), o.html); err != nil {
			return fmt.Errorf("write the page: %w", err)
		}
	}
	if o.json {
		return rep.writeJSON(stdout)
	}
	fmt.Fprintf(stdout, "%d buyers, %d items, %d servers, seed %d, %s\n\n", o.buyers, o.stock, o.servers, o.seed, store)
	return rep.writeTable(stdout)
}

// kind returns the display name of the backend's kind, without its address.
func (r *run) kind() string {
	names := map[string]string{"file": "files", "redis": "Redis", "redlock": "Redlock", "postgres": "PostgreSQL",
		"mysql": "MySQL", "etcd": "etcd", "zk": "ZooKeeper", "sqlite": "SQLite"}
	kind := backend.Kind(r.backend)
	return cmp.Or(names[kind], kind)
}

// where says in which kinds of backend the locks and the stock are.
func (r *run) where() string {
	switch {
	case r.server == nil:
		return "locks in " + r.kind()
	case r.server.unlogged:
		return "locks and stock in unlogged tables of " + r.kind()
	}
	return "locks and stock in " + r.kind()
}

func newID() string {
	var b [4]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}
