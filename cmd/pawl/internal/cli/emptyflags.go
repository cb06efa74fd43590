package cli

import (
	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
)

// This file refuses an empty value where it would mean the same as no flag, or less safety. A shell passes one for a variable
// that is unset.

// nonEmptyFlags are those flags, of any command, with the way on.
var nonEmptyFlags = []struct{ name, remedy string }{
	{"backend", "give a URL or, to use PAWL_BACKEND, omit the flag"},
	{"password-file", "name a file, or omit the flag"},
	{"prefix", "for the locks without a prefix, omit the flag"},
	{"table", "for the default table, omit the flag"},
	{"listen", "write HOST:PORT or, to listen on loopback, omit the flag"},
	{"auth-file", "to serve the page without a login, omit the flag"},
	{"tls-cert", "to serve the page without TLS, omit the flag and --tls-key"},
}

func refuseEmptyFlags(c *cobra.Command) error {
	for _, nonEmpty := range nonEmptyFlags {
		flag := c.Flags().Lookup(nonEmpty.name)
		if flag != nil && flag.Changed && flag.Value.String() == "" {
			return exit.Usagef("--%s is empty (is a variable unset?): %s", flag.Name, nonEmpty.remedy)
		}
	}
	return nil
}
