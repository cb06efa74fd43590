package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
)

// dialect is a kind of database, as each package names it.
type dialect struct {
	locks  sqllock.Dialect
	guards fence.Dialect // of fence and record
}

var dialects = map[string]dialect{
	"mysql":      {sqllock.MySQL, fence.MySQL},
	"mariadb":    {sqllock.MySQL, fence.MySQL},
	"postgres":   {sqllock.PostgreSQL, fence.PostgreSQL},
	"postgresql": {sqllock.PostgreSQL, fence.PostgreSQL},
	"sqlite":     {sqllock.SQLite, fence.SQLite},
}

// schemas has a function for each value of --for. It returns complete statements; an empty table is the default.
var schemas = map[string]func(d dialect, table string) (string, error){
	"locks": func(d dialect, table string) (string, error) {
		return sqllock.Schema(d.locks, &sqllock.Options{Table: table})
	},
	"fence": func(d dialect, table string) (string, error) {
		statement, err := fence.Table{Dialect: d.guards, Name: table}.CreateTable()
		return d.migration(cmp.Or(table, "pawl_fence"), statement), err
	},
	"record": func(d dialect, table string) (string, error) {
		statement, err := record.Table{Dialect: d.guards, Name: table}.CreateTable()
		return d.migration(cmp.Or(table, "pawl_once"), statement), err
	},
}

// migration completes the CREATE TABLE of a table.
func (d dialect) migration(table, statement string) string {
	return statement + ";\n" + sqlkit.Revocations(d.guards, sqlkit.NamedTable(table, statement))
}

func newSchema() *cobra.Command {
	var kind, parts, table string
	c := &cobra.Command{
		Use:   "schema --dialect mysql|postgres|sqlite",
		Short: "Print the SQL that creates pawl's tables",
		Long: `Print the SQL that creates pawl's tables, for your own migrations. It does not
connect to a database. --for selects the tables:

  locks    those of the SQL backend, named after pawl_lock. pawl run creates them
           itself if they are missing and its user has the privilege.
  fence    pawl_fence, for fence.Do and record.OnceFenced
  record   pawl_once, for record.OnceInTx and record.OnceFenced

The last two belong in the database of your data, whichever backend has the locks.
Those functions also create them if they are missing.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			text, err := schemaText(kind, strings.Split(parts, ","), table)
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(c.OutOrStdout(), text)
			return err
		},
	}
	c.Flags().StringVar(&kind, "dialect", "", "the `KIND` of database: mysql, postgres or sqlite")
	c.Flags().StringVar(&parts, "for", "locks", "a `LIST` of locks, fence and record, separated by commas")
	c.Flags().StringVar(&table, "table", "", "the `NAME` of the table (default: pawl_lock, pawl_fence or pawl_once)")
	c.RegisterFlagCompletionFunc("dialect", cobra.FixedCompletions([]string{"mysql", "postgres", "sqlite"},
		cobra.ShellCompDirectiveNoFileComp))
	c.RegisterFlagCompletionFunc("for", cobra.FixedCompletions([]string{"locks", "fence", "record"},
		cobra.ShellCompDirectiveNoFileComp))
	return c
}

// schemaText returns the SQL for the values of --dialect, --for and --table.
func schemaText(kind string, parts []string, table string) (string, error) {
	d, ok := dialects[strings.ToLower(strings.TrimSpace(kind))]
	if !ok {
		return "", exit.Usagef("--dialect must be mysql (also for MariaDB), postgres or sqlite")
	}
	// The output splits and quotes the name, after which a password in it would not be recognized.
	if console.NewRedactor(table).Redact(table) != table {
		return "", exit.Usagef("--table contains a password: it takes the name of a table, such as ops.pawl_lock")
	}
	if table != "" && len(parts) > 1 {
		return "", exit.Usagef("--table names one table: run pawl schema once for each value of --for")
	}
	var texts []string
	for _, part := range parts {
		schema, ok := schemas[strings.ToLower(strings.TrimSpace(part))]
		if !ok {
			return "", exit.Usagef("--for must be locks, fence or record, or a list such as fence,record")
		}
		text, err := schema(d, table)
		if err != nil {
			return "", exit.Usagef("--table: %v", err)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, "\n"), nil
}
