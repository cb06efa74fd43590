package run

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // Many container images have no zone files.

	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/machine"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file is pawl run --schedule. Schedule.RunTick decides whether the command runs, and this file turns that decision
// into a message and an exit code.

// checkSchedule checks --schedule and the flags that depend on it, and sets o.plan.
func (o *runOptions) checkSchedule(f *pflag.FlagSet) error {
	switch {
	case !f.Changed("schedule") && f.Changed("retries"):
		return exit.Usagef("run: --retries needs --schedule. To wait for the lock or the backend, use -w")
	case !f.Changed("schedule") && f.Changed("start-within"):
		return exit.Usagef("run: --start-within needs --schedule. To limit the wait for the lock, use -w")
	case !f.Changed("schedule"):
		return nil
	case o.skip || o.conflict == exit.OK:
		return exit.Usagef("run: -q and -E 0 contradict --schedule, because they would hide a blocked job. " +
			"A tick that has succeeded is skipped silently without them")
	case o.mode() != "exclusive":
		return exit.Usagef("run: -s, -x, --fair and --permits contradict --schedule: a job always holds the plain mutex NAME")
	case o.lockDelay > 0:
		return exit.Usagef("run: --lock-delay contradicts --schedule, where only --retries lets a failed tick run again")
	case o.retries < 0:
		return exit.Usagef("run: --retries is %d: it must not be negative", o.retries)
	}
	var err error
	o.plan, err = parseSchedule(o.schedule)
	if err != nil || o.startWithin == 0 {
		return err
	}
	if gap := shortestGap(o.plan); o.startWithin > gap {
		return exit.Usagef("run: --start-within is %s, but two ticks are only %s apart, and a later call belongs to the next "+
			"tick. Shorten the timer's delay", console.Short(o.startWithin), console.Short(gap))
	}
	return nil
}

// shortestGap returns the shortest time between a few ticks of p. They are always the same ticks, so that a line which
// works today is not refused later.
func shortestGap(p pawl.Plan) time.Duration {
	const samples = 32
	return plan.ShortestGap(p, time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC), samples)
}

// parseSchedule returns the plan of a cron expression. Its default zone is the machine's.
func parseSchedule(text string) (pawl.Plan, error) {
	text = strings.TrimSpace(textfile.Unquote(text))
	if text == "" {
		return nil, exit.Usagef("run: --schedule is empty (is a variable unset?)")
	}
	p, err := parseCron(text) // Its error repeats the expression, so parse that as it was typed.
	if err != nil {
		return nil, &exit.Failure{Code: exit.Usage, Text: "run: --schedule: " + strings.TrimPrefix(err.Error(), "cronlock: "),
			Hint: "Write the five fields of a crontab in quotes, as in --schedule '0 3 * * *'."}
	}
	if namesZone(text) {
		return p, nil
	}
	p, err = parseCron("CRON_TZ=Local " + text)
	if err != nil {
		return nil, exit.Usagef("run: --schedule: %s", strings.TrimPrefix(err.Error(), "cronlock: "))
	}
	return p, nil
}

// parseCron is cronlock.Parse, but accepts days that cron combines differently. With a field such as */2, cron calls pawl
// on only some of the ticks, so the job runs as its crontab means.
func parseCron(text string) (pawl.Plan, error) {
	p, err := cronlock.Parse(text)
	if ambiguous, ok := errors.AsType[*plan.AmbiguousError](err); ok {
		return ambiguous.Plan, nil
	}
	return p, err
}

// namesZone reports whether the value of --schedule begins with a time zone.
func namesZone(text string) bool {
	text = strings.TrimSpace(textfile.Unquote(text))
	return strings.HasPrefix(text, "CRON_TZ=") || strings.HasPrefix(text, "TZ=")
}

// checkNewJob refuses to create a job in the default backend. A line from which cron has dropped PAWL_BACKEND would run
// on every machine, and nothing else shows that.
func (inv *invocation) checkNewJob(t cmdkit.Target, d driver.Driver) error {
	results, ok := d.(driver.ResultStore)
	if !ok || !t.IsDefault() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), inv.g.Timeout)
	defer cancel()
	if _, err := results.Result(ctx, jobname.History.Of(inv.name)); errors.Is(err, pawl.ErrNotHeld) {
		return t.RefusedAsDefault(fmt.Sprintf("%q would be a new job (has cron dropped PAWL_BACKEND?)", inv.name))
	}
	return nil
}

// origin identifies this machine and the command. The ID of the boot tells apart machines that have one host name.
func (inv *invocation) origin() plan.Origin {
	hash := func(bytes int, parts ...string) string {
		sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
		return hex.EncodeToString(sum[:bytes])
	}
	host, _ := os.Hostname()
	now, _ := machine.Now()
	return plan.Origin{Host: hash(6, host, now.Boot), Command: hash(2, inv.argv...)}
}

// runTick runs the command if its tick is to be run here. id and begin are those of acquireAndRun.
func (inv *invocation) runTick(d driver.Driver, c *pawl.Client, signals chan os.Signal, id string,
	begin driver.Instant) (result, error) {
	if err := inv.checkNewJob(inv.target, d); err != nil {
		return result{}, err
	}

	call := plan.Call{Time: inv.called, Origin: inv.origin(), AnyRerun: true, SawOutage: inv.waitUsed > 0}
	ctx, cancel := context.WithCancelCause(plan.WithCall(context.Background(), call))
	defer cancel(nil)
	endWait := inv.beginTickWait(signals, cancel)
	stops := make(chan os.Signal, 1) // They end the wait for a backend that fails after the command has ended.
	defer signal.Stop(stops)
	defer inv.interruptible(stops, cancel)()
	var s *supervisor
	host, _ := os.Hostname()
	c = c.With(pawl.Options{Holder: inv.label() + "@" + host}) // The history names a node by this alone.
	// A line without --schedule records its run only by its minimum hold. A tick that waited for that would run twice.
	options := pawl.ScheduleOptions{Retries: inv.retries, SkipMissed: inv.minHold > 0}
	options.Jitter = inv.startWithin // RunTick does not wait for it, but stores it in the history.
	schedule := c.ScheduleOn(inv.name, inv.plan).With(options)
	err := schedule.RunTick(ctx, inv.tick, inv.tickWait(), func(ctx context.Context) error {
		if sig := endWait(); sig != nil {
			return inv.interrupted(sig)
		}
		if tick := pawl.Tick(ctx); !tick.Equal(inv.tick) {
			inv.g.Log.DetailOrTerminal("%q: rerunning the tick %s, as requested", inv.name, plan.Local(tick))
			inv.tick = tick
		}
		mutex := pawl.FromContext(ctx, inv.name)
		s = inv.newSupervisor(d, mutex, signals, id, begin)
		s.lease = tickLock{mutex, ctx}
		s.execute()
		signal.Notify(stops, process.Term)
		if !signal.Ignored(os.Interrupt) {
			signal.Notify(stops, os.Interrupt)
		}
		if s.lost == nil && (s.forwarded == process.Term || s.forwarded == os.Interrupt) {
			cancel(nil) // As in a shutdown, a run that has not succeeded leaves its tick to another call.
			if s.runError() == nil {
				s.post(inv.g.Log.Warn, "%q: the command has exited with 0 after %s, so its tick counts as succeeded",
					inv.name, process.SignalName(s.forwarded))
			}
		}
		return s.runError()
	})
	sig := endWait()
	if s != nil {
		defer s.close()
		return inv.conclude(status{WaitedMS: s.acquired.Sub(begin).Milliseconds()}, s, inv.lossAtEnd(s, err))
	}
	waited := driver.Now().Sub(begin)
	res := result{status: status{WaitedMS: waited.Milliseconds()}}
	if sig != nil {
		return res, inv.interrupted(sig)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return res, exit.Usagef("run: --schedule needs the history of jobs, which %s cannot keep: use pawl's own layout",
			inv.target)
	}
	if errors.Is(err, plan.ErrOtherZone) {
		inv.g.AllowName(inv.name)
		f := inv.target.Failure(err)
		f.Hint = fmt.Sprintf("To reset the job's zone, and delete its history and any pause: pawl job %s --delete %s",
			inv.target.Flags(), cmdkit.NameOperand(inv.name))
		return res, f
	}
	notRun, ok := errors.AsType[*pawl.TickError](err)
	if !ok {
		return res, inv.target.Failure(err)
	}
	inv.g.AllowName(inv.name)
	res.TickState = notRun.Reason
	if errors.Is(err, plan.ErrOtherCommand) {
		return res, exit.Usagef("run: %s, so this one is not run. Give each line a NAME of its own",
			strings.TrimPrefix(err.Error(), "pawl: "))
	}
	return res, inv.tickNotRun(notRun, waited)
}

// lossAtEnd returns the loss of a lock from the error of a tick that has run, or nil. It warns if the backend has not
// confirmed the end of the run.
func (inv *invocation) lossAtEnd(s *supervisor, err error) error {
	if errors.Is(err, pawl.ErrLost) {
		return err
	}
	if errors.Is(err, plan.ErrOutcomeNotStored) {
		inv.g.Log.Alert(strings.TrimPrefix(err.Error(), "pawl: "))
	} else if errors.Is(err, pawl.ErrUnknown) || err != nil && s.runError() == nil {
		inv.g.Log.Alert(fmt.Sprintf("%q: the end of the run may not be stored, so the tick may run again: %v",
			inv.name, err))
	}
	return nil
}

// tickWait returns what is left of -w.
func (inv *invocation) tickWait() time.Duration { return max(inv.wait-inv.waitUsed, 0) }

// beginTickWait lets a signal call cancel. The returned function ends that, and returns the signal or nil; it may be
// called again. Only a terminal shows the wait: it is normal, and cron would mail a message.
func (inv *invocation) beginTickWait(signals <-chan os.Signal, cancel context.CancelCauseFunc) func() os.Signal {
	tick := plan.Local(inv.tick)
	inv.g.Log.Detail("%q: this call belongs to the tick %s", inv.name, tick)
	if term.IsTerminal(int(os.Stderr.Fd())) && inv.wait > 0 && !inv.g.Log.Quiet && inv.g.Log.Format != "json" {
		inv.g.Log.SetStatus("pawl: waiting for the tick " + tick)
	}
	stop := inv.interruptible(signals, cancel)
	return sync.OnceValue(func() os.Signal {
		inv.g.Log.ClearStatus()
		return stop()
	})
}

// tickNotRun returns how pawl exits if the command was not to be run.
func (inv *invocation) tickNotRun(e *pawl.TickError, waited time.Duration) error {
	text := strings.TrimPrefix(e.Error(), "pawl: ")
	f := &exit.Failure{Code: exit.TickFailed}
	blockedUntilNextTick := e.Reason == pawl.TickSkipped && e.Unwrap() != nil
	switch zone := inv.cronZone(inv.called); {
	case zone != nil && (e.Reason == pawl.TickSucceeded || e.Reason == pawl.TickRunning) && zone.isOfEarlierCall(e.Run, inv.called):
		text += ", but for an earlier call, so the command is not run"
		f.Hint = zone.advice
	case e.Reason == pawl.TickSucceeded, e.Reason == pawl.TickPaused, e.Reason == pawl.TickRunning && inv.wait == 0:
		inv.g.Log.DetailOrTerminal("%s; the command is not run", text)
		return nil
	case e.Reason == pawl.TickRunning, e.Reason == pawl.TickBlocked:
		f.Code = inv.conflict
		if inv.wait > 0 && waited >= inv.wait {
			text += "; timed out after " + console.Short(inv.wait)
		}
	case blockedUntilNextTick && inv.conflictSet:
		f.Code = inv.conflict
	case e.Reason == pawl.TickFailed:
		f.Hint = fmt.Sprintf("To run it again, request that and repeat this call: "+
			"pawl job %s --rerun -- %s", inv.target.Flags(), watch.Quote(inv.name))
	}
	f.Text = fmt.Sprintf("%s (exit %d)", text, f.Code)
	return f
}

// tickLock is a job's mutex. It also counts as lost when the context of the run ends, as after the loss of its tick.
type tickLock struct {
	*pawl.Lease
	run context.Context
}

func (l tickLock) Done() <-chan struct{} { return l.run.Done() }
func (l tickLock) Err() error            { return cmp.Or(l.Lease.Err(), context.Cause(l.run)) }

// runError returns the error for the job's history, or nil. A command that pawl has stopped has failed, whatever its
// exit code.
func (s *supervisor) runError() error {
	switch {
	case s.startErr != nil:
		return s.startErr
	case s.lost != nil:
		return fmt.Errorf("%w; %s", s.lost, s.ending())
	case s.p.Result().Code != 0:
		return errors.New(s.ending())
	}
	return nil
}
