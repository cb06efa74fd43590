package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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

// misspelledFlag returns advice on the first flag in args that has another tool's spelling, or "".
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
		case f.Name == "nonblock" && isNumber(value) && value != "0" && value != "1":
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
	if meant == nil {
		return ""
	}
	return fmt.Sprintf("unknown flag: %s: did you mean --%s?", typed, meant.Name)
}

// explainMissingOperands adds the usual cause to the error of c for one operand too few.
func explainMissingOperands(c *cobra.Command) {
	check := c.Args
	if check == nil {
		return
	}
	c.Args = func(c *cobra.Command, args []string) error {
		err := check(c, args)
		if err != nil && check(c, append([]string{"NAME"}, args...)) == nil {
			return fmt.Errorf("an argument is missing (is a variable unset?): %s", c.UseLine())
		}
		return err
	}
}
