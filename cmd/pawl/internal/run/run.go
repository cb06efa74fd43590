package run

import (
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
)

// runOptions are the flags of pawl run.
type runOptions struct {
	request

	schedule         string
	plan             pawl.Plan // of schedule; nil: none
	retries          int
	startWithin      time.Duration
	command          string
	killAfter        time.Duration
	onLoss           onLoss
	lostCode         int
	minHold, maxHold time.Duration
	lockDelay        time.Duration
	passStdin        bool
	noStdin          bool
	foreground       bool
	keyFromCommand   bool
	hideBackend      bool
	printLock        int
	statusFD         int
	noFork, close    bool
	unlock           bool

	killAfterSet bool // the flag was given
}

// minTTL leaves time to start and to kill a process on a busy machine.
const minTTL = 100 * time.Millisecond

// Command returns pawl run.
func Command(g *cmdkit.Globals) *cobra.Command {
	o := &runOptions{request: request{g: g}}
	c := &cobra.Command{
		Use:   "run [flags] NAME [--] COMMAND [ARGUMENT...]",
		Short: "Run a command while holding a lock",
		Long: `Run a command while holding the lock NAME, and stop it if the lock is lost.

COMMAND is executed directly, without a shell. Flags end at NAME.

pawl renews the lease while the command runs. If it cannot, the command's process
group gets SIGTERM and then SIGKILL, before the lease expires. It gets them after a
force-release too, but can then run beside the next holder until pawl notices, plus
--kill-after. The lock is released when the whole group has ended. On Linux, pawl
also stops and awaits the command's other groups, such as those under timeout(1) and
su(1). It leaves a daemon that is started with setsid alone.

A pawl run inside COMMAND with the same backend and NAME joins the lock.`,
		Example: `  pawl run backup -- pg_dump -f /var/backups/db.sql db
  pawl run --backend redis://db --schedule '0 3 * * *' -w 2h backup -- ./backup.sh   # from cron
  pawl run -w 30 deploy -- make deploy                   # wait 30 s at most
  pawl run -c 'cd /srv && git pull && make' deploy       # through a shell`,
		SuggestFor:            []string{"lock", "flock", "exec"},
		Annotations:           map[string]string{cmdkit.Notes: runNotes},
		DisableFlagsInUseLine: true,
		Args:                  cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if err := o.checkFlags(c); err != nil {
				return err
			}
			if err := o.checkSchedule(c.Flags()); err != nil {
				return err
			}
			o.killAfterSet = c.Flags().Changed("kill-after")
			inv, err := o.invocation(args, c.ArgsLenAtDash() == 0)
			if err != nil {
				return err
			}
			return inv.run()
		},
	}
	help := c.UsageFunc()
	c.SetUsageFunc(func(c *cobra.Command) error { // a template would keep every method of every type in the program
		err := help(c)
		fmt.Fprint(c.OutOrStderr(), c.Annotations[cmdkit.Notes])
		return err
	})
	o.addFlags(c.Flags())
	c.ValidArgsFunction = func(c *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 && !o.keyFromCommand {
			return g.CompleteName(c, args, begun)
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
	c.RegisterFlagCompletionFunc("on-loss", cobra.FixedCompletions([]string{"term", "kill", "warn", "signal="},
		cobra.ShellCompDirectiveNoFileComp))
	return c
}

// addFlags defines the flags of pawl run, in the order of its help.
func (o *runOptions) addFlags(f *pflag.FlagSet) {
	f.SetInterspersed(false)
	o.request.addFlags(f)
	f.BoolVarP(&o.skip, "skip", "q", false, "exit 0 silently if the lock is held; does not wait unless -w is given")
	f.StringVar(&o.schedule, "schedule", "", "run each tick of the cron `EXPRESSION` once, among all machines that call this")
	f.IntVar(&o.retries, "retries", 0, "with --schedule: later calls may try a failed tick again, `N` times in all")
	f.Var((*console.Duration)(&o.startWithin), "start-within",
		"with --schedule: the timer may call pawl this long after a tick, so the job\nbecomes overdue that much later; delays nothing")
	f.StringVarP(&o.command, "command", "c", "", "run `STRING` with $SHELL or /bin/sh, instead of COMMAND")
	o.ttl = pawl.DefaultTTL
	f.VarP((*console.Duration)(&o.ttl), "ttl", "t",
		"how long the lock outlives a crashed holder; renewed after a third of this")
	f.VarP((*console.Duration)(&o.killAfter), "kill-after", "k",
		"time between SIGTERM and SIGKILL, at most a third of the ttl\n(default: 5s or a fifth of the ttl)")
	f.Var(&o.onLoss, "on-loss", "what happens to the command if the lock is lost:\n"+
		"`ACTION` is term, kill, warn (only a message) or signal=SIG (instead of SIGTERM)")
	f.IntVar(&o.lostCode, "lost-exit-code", exit.Lost, "exit `code` if the lock was lost")
	f.Var((*console.Duration)(&o.minHold), "min-hold", "keep the lock this long, even if the command ends sooner")
	f.Var((*console.Duration)(&o.maxHold), "max-hold", "stop the command after this long, as if the lock were lost")
	f.Var((*console.Duration)(&o.lockDelay), "lock-delay", "keep the lock this long after the command has failed (not on etcd and ZooKeeper)")
	f.BoolVar(&o.passStdin, "pass-stdin", true, "let the command read pawl's standard input")
	f.BoolVar(&o.noStdin, "no-stdin", false, "give the command an empty standard input")
	f.BoolVar(&o.foreground, "foreground", false,
		"keep the command in pawl's process group; signals then reach only its first process")
	f.BoolVar(&o.keyFromCommand, "key-from-command", false, "omit NAME, and use a hash of COMMAND and its arguments")
	f.BoolVar(&o.hideBackend, "hide-backend", false,
		"remove PAWL_BACKEND, PAWL_PASSWORD and PAWL_PASSWORD_FILE from the command's\n"+
			"environment; a nested pawl run then needs --backend")
	f.IntVar(&o.printLock, "print-lock", 0, "before the command starts, print name, fencing token and ttl to "+
		"descriptor `FD`\n(--print-lock alone: standard error)")
	f.Lookup("print-lock").NoOptDefVal = "2"
	f.IntVar(&o.statusFD, "status-fd", 0, "at the end, write the outcome to descriptor `FD`, as JSON")
	f.BoolVarP(&o.noFork, "no-fork", "F", false, "not supported: pawl must stay alive to renew the lease")
	f.BoolVarP(&o.close, "close", "o", false, "not supported: no descriptor holds the lock")
	f.BoolVarP(&o.unlock, "unlock", "u", false, "not supported: the lock is released when the command ends")
}

const runNotes = `
With --schedule:
  cron, a systemd timer or a CronJob must start pawl at the times of EXPRESSION, which
  is in this machine's time zone unless it begins with CRON_TZ=ZONE. A call belongs
  to the coming tick if it is early by at most 10 s and a third of the time between the
  ticks, and otherwise to the latest. If that tick
    has succeeded or is paused      pawl exits with 0, and says why on a terminal or with -v
    is running elsewhere            pawl exits with 0, although that run may still fail;
                                    -w awaits the outcome, and takes over if its node dies
    is still running after -w, or
    is blocked by an earlier run    pawl exits with 1 (-E)
    has failed or was skipped, or
    its outcome is unknown          pawl exits with 65
  Give each job its own NAME: of two lines with one NAME that are due together, only one
  runs. The other exits with 64 if its COMMAND differs. To keep jobs from overlapping,
  nest a pawl run with a common NAME in each.
  A tick is skipped if the next one becomes due while pawl waits for the backend or for
  an earlier run, unless pawl takes over from a node that has died. If an earlier run was
  the reason and you pass -E, pawl exits with that code instead of 65.
  No process waits between ticks, so a retry (--retries) needs another call before the
  next tick. A call whose own tick has ended starts a requested rerun (pawl job --rerun),
  with that tick in PAWL_TICK. With --min-hold, a blocked tick is skipped despite -w,
  because a line without --schedule may have run it.
  If the timer adds a random delay, pass its limit as --start-within on every machine.
  A new job needs --backend or PAWL_BACKEND, if only a directory.
  pawl does not follow the variable CRON_TZ: repeat its zone in EXPRESSION.
  A command that exits with 0 has succeeded, even if SIGTERM has ended its work early.
  Unlike cron, pawl takes "*/2 * mon" as odd days and all Mondays, so restrict either the
  day of the month or the weekday.

Exit codes:
  the command's own, or 128+n if signal n ended it; and:
  1    the lock is held (-E)                   75   the lock was lost (--lost-exit-code)
  64   usage error                             69   the backend cannot be reached
  70   internal error                          77   the backend denies access
  126  COMMAND cannot be executed              127  COMMAND was not found
  65   the tick has not succeeded (--schedule)
  If COMMAND dies of a SIGHUP, SIGINT or SIGTERM that pawl forwarded, so does pawl.
  A line on standard error explains every code that is not the command's own.

Environment of the command:
  PAWL_HELD=1  PAWL_LOCK (NAME)  PAWL_OWNER  PAWL_TTL_MS
  PAWL_TOKEN (the fencing token, 0 if there is none; also as PAWL_FENCE)
  PAWL_MODE (exclusive, fair, write, read, permits)  PAWL_BACKEND_KIND (such as redis)
  PAWL_LOST_FD (a descriptor that reads end-of-file once the lock is lost)
  PAWL_JOIN (lets a nested pawl run of the same NAME join this lock)
  PAWL_TICK (with --schedule: the tick in UTC, as in 2030-01-31T03:00:00Z)
`

func (o *runOptions) check() error {
	switch {
	case o.noFork:
		return exit.Usagef("run: -F (--no-fork) is not supported: pawl must stay alive to renew the lease")
	case o.close:
		return exit.Usagef("run: -o (--close) is not supported: no descriptor holds the lock. It is held while the " +
			"command's processes live; start a daemon with setsid")
	case o.unlock:
		return exit.Usagef("run: -u (--unlock) is not supported: the lock is released when the command ends. " +
			"'pawl unlock NAME' force-releases the lock of a dead holder")
	case o.lostCode < 0 || o.lostCode > 255:
		return exit.Usagef("run: --lost-exit-code is %d: it must be 0 to 255", o.lostCode)
	case o.ttl < minTTL:
		return exit.Usagef("run: --ttl is %v: it must be at least %v, to start and stop a command", o.ttl, minTTL)
	case o.maxHold > 0 && o.minHold > o.maxHold:
		return exit.Usagef("run: --min-hold %s is longer than --max-hold %s", console.Short(o.minHold),
			console.Short(o.maxHold))
	}
	if o.noStdin {
		o.passStdin = false
	}
	for _, d := range []struct {
		flag string
		fd   int
	}{{"print-lock", o.printLock}, {"status-fd", o.statusFD}} {
		if d.fd != 0 && (d.fd < 0 || d.fd > math.MaxInt32 || process.Keep(d.fd) != nil) {
			return exit.Usagef("run: --%s %d: this descriptor is not open", d.flag, d.fd)
		}
	}
	return nil
}

// grace returns the time between SIGTERM and SIGKILL. It leaves time to retry a failed renewal.
func (o *runOptions) grace() (d time.Duration, capped bool) {
	switch most := o.ttl / 3; {
	case !o.killAfterSet:
		return min(5*time.Second, o.ttl/5), false
	case o.killAfter > most:
		return most, true
	}
	return o.killAfter, false
}

// mode returns the value of PAWL_MODE.
func (o *runOptions) mode() string {
	switch {
	case o.shared:
		return "read"
	case o.exclusive:
		return "write"
	case o.permits > 0:
		return "permits"
	case o.fair:
		return "fair"
	}
	return "exclusive"
}
