package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
)

func newMigrate(g *cmdkit.Globals) *cobra.Command {
	var dryRun bool
	var room uint32
	c := &cobra.Command{
		Use:   "migrate",
		Short: "Copy the locks' data from stored format 1 to the current one",
		Long: `Copy the Once results, ticks, minimum holds and token floors that are stored in
format 1 to where this version reads them. pawl doctor says whether there are
any. It does not create or change SQL tables: see pawl schema.

It works on Redis, on each member of a quorum, or without a backend, from the old
default database to the default directory. Stop the old processes first. Nothing
is deleted, and an interrupted migration can be repeated.

On a Redis that may evict keys, it also backs up the existing results, unless the
server has no room for that. No process has to stop. If the server hides its
memory limit, it prints how much the backups need, and --room lets it go on.

Exit code 0: done; 1: an entry was left, because it is in use or unreadable, or a
result has vanished before it had a backup.`,
		Example: "  pawl migrate --dry-run --backend redis://localhost:6379",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			t, err := g.Target()
			if err != nil {
				return err
			}
			entries, backups := map[migration.State]int{}, map[migration.State]int{}
			ctx, hide := g.ShowProgress(migration.WithRoom(c.Context(), int64(room)<<20))
			err = g.Migrate(ctx, t, dryRun, func(i migration.Item) {
				counts := entries
				if i.What == migration.Backup {
					counts = backups
				}
				counts[i.State]++
				switch i.State {
				case migration.Copied, migration.Present:
					g.Log.Detail("%s of %q: %s", i.What, i.Name, i.State)
				case migration.Vanished:
					g.Log.Warn("the result of %q has vanished before it had a backup", i.Name)
				default:
					g.Log.Warn("%s of %q was not copied: %s", i.What, i.Name, i.State)
				}
			})
			hide()
			if errors.Is(err, errors.ErrUnsupported) {
				return exit.Usagef("migrate is for Redis, quorums and the default directory: this backend needs none")
			} else if err != nil {
				return exit.FromBackend(t.Source, err)
			}
			return reportMigration(c.OutOrStdout(), dryRun, entries, backups)
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "count what would be copied, and write nothing")
	c.Flags().Uint32Var(&room, "room", 0, "let backups take so many `MB` on each Redis that hides its memory limit")
	return c
}

// reportMigration prints the counts of the entries of format 1 and of the backups, and returns an error if any has failed.
func reportMigration(out io.Writer, dryRun bool, entries, backups map[migration.State]int) error {
	verb := "copied"
	if dryRun {
		verb = "to copy"
	}
	left := entries[migration.Held] + entries[migration.Conflict] + entries[migration.Unreadable]
	text := fmt.Sprintf("%d %s, %d already present, %d left\n", entries[migration.Copied], verb, entries[migration.Present], left)
	switch {
	case len(backups) == 0:
	case dryRun:
		text += fmt.Sprintf("results: %d to back up\n", backups[migration.Copied])
	default:
		text += fmt.Sprintf("results: %d backed up, %d had a backup, %d vanished\n", backups[migration.Copied],
			backups[migration.Present], backups[migration.Vanished])
	}

	switch _, err := io.WriteString(out, text); {
	case err != nil:
		return err
	case left > 0:
		return &exit.Failure{Code: exit.Conflict, Text: "stop the processes that use these locks, and repeat"}
	case backups[migration.Vanished] > 0:
		return &exit.Failure{Code: exit.Conflict, Text: "unless somebody has deleted those results, the server has evicted them, " +
			"and their work can run again"}
	}
	return nil
}
