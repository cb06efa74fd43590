package workload

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	// callsPerPart separates the IDs of the calls of different parts.
	callsPerPart = 1_000_000
	// deadlineSlack is how wrong Lease.Deadline can be on a busy machine, because it converts between two clocks.
	deadlineSlack = 500 * time.Millisecond
	// pollInterval is how often a part looks at its leases.
	pollInterval = 25 * time.Millisecond
)

// Part is the share of one operating-system process in a program: the steps of one slot. It injects no faults, and
// it attaches its own detached leases. It writes each event to a journal before the caller goes on, so the process may
// be killed at any time.
type Part struct {
	Name    string    // of the program in the journal, without white space
	ID      int       // of the operating-system process; positive, and unique in a run
	Slot    int       // it runs the steps with this Process
	Start   time.Time // the same instant in all parts
	Journal io.Writer // gets one line for each Write

	// Open returns the driver of a new client. See [Environment].
	Open func(*Process) driver.Driver
	// Options are added to those of each client.
	Options pawl.Options
	// Requested, which may be nil, returns the moment at which a hold was first requested, or 0.
	Requested func(hold string) Moment
	// Work, which may be nil, is called with the first lease of each call, before the work of its step.
	Work func(context.Context, Lock, *pawl.Lease)
	// ContextOnly polls only the contexts of the leases. Lease.Err would itself cancel a context that is overdue.
	ContextOnly bool
}

// partEnvironment is the environment of a Part.
type partEnvironment struct{ part Part }

func (e partEnvironment) Open(p *Process) driver.Driver { return e.part.Open(p) }
func (e partEnvironment) Inject(*Fault)                 {}

// Run executes the part, and returns when its calls have ended and its clients are closed. No call begins after stop
// has ended, and those in progress are cancelled when abort ends. A caller whose time has passed is left out, unless
// it has further rounds. Callers pause for Step.Interval between their rounds.
func (part Part) Run(stop, abort context.Context, program *Program) {
	r := NewRunner(program, Traits{RealTime: true, Slack: deadlineSlack}, partEnvironment{part}, nil)
	r.history.Start = part.Start
	r.part = part
	r.journal = newJournal(r)
	r.slots = []*Process{r.start(0)}
	defer context.AfterFunc(abort, r.cancel)()

	for _, s := range program.Steps {
		if s.Process == part.Slot {
			r.startCallers(stop, s)
		}
	}
	go func() {
		r.running.Wait()
		close(r.finished)
	}()
	r.poll()
	r.Close()
}

func (r *Runner) startCallers(stop context.Context, s *Step) {
	for i := range 1 + s.MoreCallers {
		delay := s.At + Duration(i)*s.Interval - Duration(time.Since(r.history.Start))
		if delay < 0 && s.MoreRounds == 0 {
			continue
		}
		r.after(stop, delay, func() {
			for round := 0; ; round++ {
				p := r.Process(0)
				r.call(p.ctx, p, s, nil)
				if round == s.MoreRounds || !task.Sleep(stop, s.Interval.Std()) {
					return
				}
			}
		})
	}
}

// poll observes the leases until the calls have ended.
//
// A context counts as live only if the next poll finds it live as well. When the whole process has been stalled, the
// first poll races with the timer that cancels the context, and says nothing about pawl.
func (r *Runner) poll() {
	var previous Moment
	for n := 0; ; n++ {
		select {
		case <-r.finished:
			return
		case <-time.After(pollInterval):
		}
		var open []*Lease
		var now Moment
		r.update(func() {
			now = r.nowLocked()
			open = slices.DeleteFunc(slices.Clone(r.open), func(l *Lease) bool { return l.Call.Ended != 0 })
		})
		live := slices.DeleteFunc(open, func(l *Lease) bool { return l.ctx.Err() != nil })
		if !r.part.ContextOnly && len(live) > 0 {
			r.observe("")
		}
		r.update(func() {
			for _, l := range live {
				if l.Granted < previous {
					r.journal.live[l] = previous
				}
				if n%10 == 0 { // the process may be killed before the lease has another event
					r.journal.touch(l)
				}
			}
		})
		previous = now
	}
}

// Acquire waits for l, which is not a Once, outside any program.
func (l Lock) Acquire(ctx context.Context, c *pawl.Client) (*pawl.Lease, error) {
	if l.Kind == Leader {
		return c.Election(l.Name).Campaign(ctx, "")
	}
	return l.locker(c).Lock(ctx)
}
