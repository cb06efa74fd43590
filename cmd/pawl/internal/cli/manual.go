package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
)

// Manual returns the command tree in the form that the generator of manual pages needs. It must not be executed.
func Manual() *cobra.Command {
	root := Root()
	root.PersistentFlags().VisitAll(describeValue)
	for _, c := range root.Commands() {
		if notes := c.Annotations[cmdkit.Notes]; notes != "" { // a table, to be kept as it is
			c.Long += "\n" + strings.ReplaceAll(notes, "\n", "\n    ")
		}
		c.LocalFlags().VisitAll(describeValue)
	}
	return root
}

// describeValue makes a flag appear as --name=VALUE, with its default in the text as in --help. The generator would
// print --name=DEFAULT, even for a zero that only stands for "not given", as that of --wait does.
func describeValue(f *pflag.Flag) {
	if f.Value.Type() == "bool" {
		return
	}
	value, usage := pflag.UnquoteUsage(f)
	if !slices.Contains([]string{"", "0", "0s", "[]"}, f.DefValue) {
		usage += fmt.Sprintf(" (default: %s)", f.DefValue)
	}
	f.DefValue, f.Usage = strings.ToUpper(value), usage
}
