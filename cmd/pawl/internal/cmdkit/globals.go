// Package cmdkit has what the subcommands of pawl share: the global flags, and the backend that they select.
//
// Each subcommand gets the [Globals]. One that changes locks calls [Globals.Client], and one that shows them calls
// [Globals.Read], whose [Reader] creates nothing in the backend. One that needs the driver passes the result of
// [Globals.Target] to [Globals.Open]. An error that ends the command is an [exit.Failure].
//
// The other files serve those steps, and the messages about them:
//
//   - environment*.go refuse the default backend if another one was evidently meant.
//   - names.go checks and completes the names of locks.
//   - holder.go describes holders, and proposal.go has the parts of a command that a message proposes.
//   - progress.go shows that a listing or a wait goes on.
//
// Package backend parses the URLs, and has what differs between the kinds of backends.
package cmdkit

import (
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
)

// Globals are the flags that every command has. They are set after the commands are constructed, so read them only while
// one runs.
type Globals struct {
	backend      string
	passwordFile string
	Prefix       string
	Timeout      time.Duration   // --store-timeout
	timeoutSet   bool            // that flag was given
	Log          console.Printer // --quiet, --verbose and --log-format
}

// AddFlags defines the flags on the root command.
func (g *Globals) AddFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&g.backend, "backend", "", "`URL` of the backend, such as redis://host:6379 or file:///directory\n"+
		"(default: PAWL_BACKEND, else files in your state directory)")
	f.StringVar(&g.passwordFile, "password-file", "", "read the backend's password from `FILE`\n"+
		"(default: PAWL_PASSWORD_FILE, else the value of PAWL_PASSWORD)")
	f.StringVar(&g.Prefix, "prefix", "", "put `TEXT` before every name in the backend")
	g.Timeout = 10 * time.Second
	f.Var((*console.Duration)(&g.Timeout), "store-timeout", "timeout for connecting to the backend and for a request")
	f.BoolVar(&g.Log.Quiet, "quiet", false, "print no messages except errors")
	f.BoolVarP(&g.Log.Verbose, "verbose", "v", false, "print more messages")
	f.Var(&g.Log.Format, "log-format", "print messages as text or json")
	root.RegisterFlagCompletionFunc("log-format",
		cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	root.MarkFlagsMutuallyExclusive("quiet", "verbose")
}

// Start directs the warnings of drivers to the log, and checks --store-timeout. Call it after the flags are parsed, and
// before the command c runs.
func (g *Globals) Start(c *cobra.Command) error {
	if g.Log.Out.Raw == os.Stderr {
		slog.SetDefault(g.Log.DriverLogger())
	}
	g.warnMarkedVariables()
	g.timeoutSet = c.Root().PersistentFlags().Changed("store-timeout")
	if g.Timeout <= 0 {
		return exit.Usagef("--store-timeout must be above zero")
	}
	return nil
}

// Notes is the key of the annotation with the help text that follows a command's flags. The manual pages include it.
const Notes = "notes"
