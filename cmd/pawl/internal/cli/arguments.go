package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
)

// This file names the cause of a command line that has been refused. It never changes which ones are accepted.

// foreignFlags maps the flags of other tools, as foldFlag returns them, to ours.
var foreignFlags = map[string]string{
	"url": "backend", "dsn": "backend", "host": "backend", "redis": "backend", "endpoints": "backend", "httpaddr": "backend",
	"try": "wait", "locktimeout": "wait", "nowait": "nonblock", "noblock": "nonblock",
	"limit": "permits", "lease": "ttl", "expire": "ttl", "expiry": "ttl", "shell": "command",
	"cron": "schedule", "retry": "retries", "password": "password-file",
}

// needlessFlags are the flags of consul lock for which pawl run has none.
var needlessFlags = map[string]string{
	"childexitcode": "pawl always exits with the code of the command",
	"monitorretry":  "pawl retries for as long as --ttl allows",
	"name":          "the lock's NAME follows the flags, and --reason describes the holder",
}

// foldFlag removes the differences between max-hold, max_hold and maxHold.
func foldFlag(name string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "").Replace(name))
}

// misspelledFlag returns advice on the first flag in args that has a typo or another tool's spelling, or "".
func misspelledFlag(c *cobra.Command, args []string) string {
	operands := 0 // including the name of c
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		typed, value, hasValue := strings.Cut(args[i], "=")
		f := typedFlag(c, typed)
		switch {
		case c.Name() == "run" && operands == 2: // The rest is COMMAND.
			return ""
		case !strings.HasPrefix(typed, "-"):
			operands++
		case f == nil:
			if advice := flagAdvice(c, typed); advice != "" {
				return advice
			}
		case f.Name == "nonblock" && console.IsNumber(value) && value != "0" && value != "1":
			return fmt.Sprintf("%s takes no number: it means \"do not wait\", as in flock. For a semaphore write "+
				"--permits %.9s", typed, value)
		case f.NoOptDefVal == "" && !hasValue:
			i++ // its value
		}
	}
	return ""
}

// typedFlag returns the flag of c that is spelled as typed, such as -w or --wait, or nil.
func typedFlag(c *cobra.Command, typed string) *pflag.Flag {
	if long, ok := strings.CutPrefix(typed, "--"); ok {
		return c.Flag(long)
	}
	if len(typed) == 2 && typed[0] == '-' {
		return c.Flags().ShorthandLookup(typed[1:])
	}
	return nil
}

// flagAdvice says what to write instead of a flag that c does not have, or returns "".
func flagAdvice(c *cobra.Command, typed string) string {
	folded := foldFlag(typed)
	if reason := needlessFlags[folded]; reason != "" && c.Name() == "run" {
		return fmt.Sprintf("unknown flag: %s: %s", typed, reason)
	}
	meant := cmp.Or(c.Flag(folded), c.Flag(foreignFlags[folded]))
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if foldFlag(f.Name) == folded {
			meant = f
		}
	})
	if long, ok := strings.CutPrefix(typed, "--"); ok && meant == nil {
		meant = similarFlag(c, long)
	}
	if meant == nil {
		return ""
	}
	return fmt.Sprintf("unknown flag: %s: did you mean --%s?", typed, meant.Name)
}

// similarFlag returns a flag of c of whose name typed is a typo, or nil.
func similarFlag(c *cobra.Command, typed string) (similar *pflag.Flag) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && console.IsTypo(typed, f.Name) {
			similar = f
		}
	})
	return similar
}

// explainWrongOperands replaces the error of c for too few or too many operands with its usual cause. It repeats no
// operand except the name of a flag, since one may contain a password.
func explainWrongOperands(c *cobra.Command) {
	check := c.Args
	if check == nil {
		return
	}

	c.Args = func(c *cobra.Command, args []string) error {
		err := check(c, args)
		if err == nil {
			return nil
		}

		lacks := func(n int) bool { return check(c, make([]string, len(args)+n)) == nil }
		flag := slices.IndexFunc(args, func(arg string) bool { return c.Flag(arg) != nil })
		_, hasOwnMessage := errors.AsType[*console.ExitError](err)
		switch {
		case lacks(1):
			return fmt.Errorf("an argument is missing (is a variable unset?): %s", c.UseLine())
		case lacks(2):
			return fmt.Errorf("two arguments are missing: %s", c.UseLine())
		case hasMisplacedBackend(c, args):
			return fmt.Errorf("too many arguments: pass the backend with --backend or PAWL_BACKEND: %s --backend URL%s",
				c.CommandPath(), strings.TrimPrefix(c.Use, c.Name()))
		case flag >= 0:
			return fmt.Errorf("too many arguments: did you mean --%s?", args[flag])
		case hasOwnMessage:
			return err
		}
		return fmt.Errorf("too many arguments (does a value with spaces lack quotes?): %s", c.UseLine())
	}
}

// hasMisplacedBackend reports whether one of the operands of c is a URL or a DSN that belongs in --backend.
func hasMisplacedBackend(c *cobra.Command, args []string) bool {
	switch c.Name() {
	case "doctor", "schema", "version": // The first takes a URL as its operand, and the others use no backend.
		return false
	}
	return slices.ContainsFunc(args, func(arg string) bool { return backend.Kind(arg) != "" })
}
