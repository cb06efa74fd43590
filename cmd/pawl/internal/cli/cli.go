// Package cli is the command line of pawl: one file a command.
package cli

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/benchcmd"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/seckill"
)

// globals are the flags that every command has.
type globals struct {
	backend string
	prefix  string
	timeout time.Duration
	say     printer
}

// Main runs the command line args (without the program's name) and returns the exit code.
func Main(args []string) int {
	redactor := console.NewRedactor(append([]string{os.Getenv("PAWL_BACKEND")}, args...)...)
	g := &globals{say: printer{w: console.Output{Raw: os.Stderr, Redactor: redactor}}}
	root := newRoot(g, console.Output{Raw: os.Stdout, Redactor: redactor})
	root.SetArgs(args)
	err := root.Execute()
	if err == nil {
		return exitOK
	}
	var f *failure
	var coded interface{ ExitCode() int }
	switch {
	case errors.As(err, &f):
	case errors.As(err, &coded):
		f = &failure{code: coded.ExitCode(), text: err.Error()}
	default: // cobra's own
		f = &failure{code: exitUsage, text: err.Error() + "\nSee 'pawl --help'."}
	}
	if f.text != "" {
		g.say.error(f.text)
	}
	if f.signal != nil {
		process.DieOf(f.signal, false)
	}
	return f.code
}

// Root returns the command line, to be read and not run: manual pages are made from it.
func Root() *cobra.Command { return newRoot(&globals{}, io.Discard) }

// Notes is the annotation of a command that has more to say after its flags.
const Notes = "notes"

func newRoot(g *globals, stdout io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "pawl",
		Short: "Distributed locks",
		Long: `pawl takes distributed locks, over the store that you have.

The store is named by --backend or PAWL_BACKEND. Without either it is a
folder in your state directory, which locks among your processes on one machine.`,
		SilenceErrors:     true,
		SilenceUsage:      true,
		DisableAutoGenTag: true,
	}
	root.SetOut(stdout)
	root.SetErr(g.say.w)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usage("%v\nSee '%s --help'.", err, c.CommandPath())
	})
	f := root.PersistentFlags()
	f.StringVar(&g.backend, "backend", "",
		"`URL` of the store, such as redis://host:6379 or file:///folder; 'pawl version' lists the kinds\n(default: "+
			"PAWL_BACKEND, else a folder in your state directory)")
	f.StringVar(&g.prefix, "prefix", "", "put `TEXT` before every name in the store")
	g.timeout = 10 * time.Second
	f.Var((*duration)(&g.timeout), "store-timeout",
		"give a store this long to connect and to answer questions, as 5, 2.5 or 500ms")
	f.BoolVar(&g.say.quiet, "quiet", false, "no messages except errors")
	f.BoolVarP(&g.say.verbose, "verbose", "v", false, "more messages")
	f.Var(&g.say.format, "log-format", "messages as text or json")
	root.RegisterFlagCompletionFunc("log-format",
		cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	root.MarkFlagsMutuallyExclusive("quiet", "verbose")
	root.PersistentPreRunE = func(*cobra.Command, []string) error {
		if g.timeout <= 0 {
			return usage("--store-timeout must be above zero")
		}
		return nil
	}
	version := root.Flags().BoolP("version", "V", false, "print the version")
	root.RunE = func(c *cobra.Command, _ []string) error {
		if *version {
			return printVersion(c.OutOrStdout())
		}
		return c.Help()
	}
	root.AddCommand(
		newRun(g),
		newLs(g),
		newInspect(g),
		newServe(g),
		newTop(g),
		newUnlock(g),
		newResize(g),
		newRaise(g),
		newDoctor(g),
		newSchema(),
		seckill.Command(),
		benchcmd.Command(),
		newVersion())
	return root
}
