package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/sqllock"
)

var dialects = map[string]sqllock.Dialect{
	"mysql": sqllock.MySQL, "mariadb": sqllock.MySQL, "postgres": sqllock.PostgreSQL, "postgresql": sqllock.PostgreSQL,
	"sqlite": sqllock.SQLite,
}

func newSchema() *cobra.Command {
	var dialect string
	o := &sqllock.Options{}
	c := &cobra.Command{
		Use:   "schema --dialect mysql|postgres|sqlite",
		Short: "Print the SQL that creates the tables for locks",
		Long: `Print the SQL that creates the tables for locks, for your own migrations. It does
not connect to a database. pawl run creates missing tables itself, if its user has
the privilege.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			d, ok := dialects[strings.ToLower(strings.TrimSpace(dialect))]
			if !ok {
				return usage("--dialect must be mysql (also for MariaDB), postgres or sqlite")
			}
			// The output splits and quotes the name, after which a password in it would not be recognized.
			if console.NewRedactor(o.Table).Redact(o.Table) != o.Table {
				return usage("--table contains a password: it takes the name of a table, such as ops.pawl_lock")
			}
			text, err := sqllock.Schema(d, o)
			if err != nil {
				return usage("--table: %v", err)
			}
			_, err = fmt.Fprint(c.OutOrStdout(), text)
			return err
		},
	}
	c.Flags().StringVar(&dialect, "dialect", "", "the `KIND` of database: mysql, postgres or sqlite")
	c.Flags().StringVar(&o.Table, "table", "", "the `NAME` of the table (default: pawl_lock)")
	c.RegisterFlagCompletionFunc("dialect", cobra.FixedCompletions([]string{"mysql", "postgres", "sqlite"},
		cobra.ShellCompDirectiveNoFileComp))
	return c
}
