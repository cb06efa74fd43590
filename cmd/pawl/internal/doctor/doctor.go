// Package doctor is the subcommand pawl doctor. It examines the configuration of a backend, and with --exercise tries its
// locks. A check is added where its subject is known:
//
//   - A setting of one kind of backend: in its driver's method Examine ([driver.Examiner]), as listed below.
//   - What applies to every backend, such as the round trip time: in examine.go of this package.
//   - A behaviour of locks, for --exercise: in checks.go of package exercise.
//
// The checks of each backend are in these files:
//
//	Redis                   redislock/internal/server/examine*.go; a dry run of pawl migrate finds missing backups
//	SQL                     sqllock/internal/doctor, with their statements in sqllock/*.sql; sqllock/examine.go calls them
//	sqllock/tables          cmd/pawl/internal/backend/layout.go
//	files, memory           inspect.go of the driver
//	the others              examine.go of the driver
package doctor

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
)

// Command returns pawl doctor. version returns the program's version, for the report of an exercise.
func Command(g *cmdkit.Globals, version func() string) *cobra.Command {
	var asJSON, strict, exercises bool
	ttl := 30 * time.Second
	c := &cobra.Command{
		Use:   "doctor [URL]",
		Short: "Check whether a backend is safe and fast enough for locks",
		Long: `Check the configuration of the backend at URL (default: that of --backend). Each
finding is ok, a warning (a rare event breaks locks) or a failure, with its reason
and a fix. No lock is changed. On S3, it writes small probe objects. A fault that
only a write reveals, such as a missing privilege, needs --exercise.

With --exercise, several clients then try every kind of lock, on random names that
begin with pawl-doctor-. That takes at most a minute, needs the privileges of
an application, and is safe beside other locks. A check that cannot be finished,
as on a slow server, is skipped, which counts as a warning.

Exit code 0: no failure; 1: a warning, with --strict; 2: a failure.`,
		Example: "  pawl doctor redis://localhost:6379\n  pawl doctor --exercise\n  pawl doctor --strict --json",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			targets, err := g.Targets(args)
			if err != nil {
				return err
			}
			t := targets[0]
			if ttl < 6*time.Millisecond {
				return exit.Usagef("--ttl must be at least 6ms")
			}
			out := &output{w: c.OutOrStdout(), asJSON: asJSON, store: backend.Redact(t.URL), version: version()}
			found, examined := examine(c.Context(), g, t, ttl)
			out.add(found...)
			var interruption error
			switch {
			case exercises:
				interruption = runExercise(c.Context(), g, examined, out)
			case examined.obstacle == "" && !asJSON:
				g.Log.Note("this has checked the settings only: add --exercise to try the locks too")
			}
			if err := cmp.Or(out.finish(), interruption); err != nil {
				return err
			}
			switch worst := out.worst(); {
			case worst == driver.Failure:
				return &exit.Failure{Code: 2}
			case worst == driver.Warning && strict:
				return &exit.Failure{Code: 1}
			}
			return nil
		},
	}
	f := c.Flags()
	f.BoolVar(&exercises, "exercise", false, "also acquire and release locks, to see whether they work")
	f.BoolVar(&asJSON, "json", false, "print a JSON object")
	f.BoolVar(&strict, "strict", false, "exit with 1 if there is a warning")
	f.Var((*console.Duration)(&ttl), "ttl", "the `TTL` of your locks")
	return c
}
