package workload

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

const (
	observeInterval = 250 * time.Millisecond
	maxSilence      = 3 * time.Minute // without any event
	maxRunTime      = 2 * time.Hour
)

// Runner executes one program. Call Run, and then Close.
type Runner struct {
	env      Environment
	log      func(string)
	part     Part            // the zero value if the runner executes the whole program
	journal  *journal        // nil in that case
	ctx      context.Context // ends when the run is aborted or closed
	cancel   context.CancelFunc
	running  sync.WaitGroup // steps and faults
	finished chan struct{}  // closed when they have ended

	mu         sync.Mutex
	history    *History
	slots      []*Process
	open       []*Lease // those that may still be valid, live or protected
	last       Moment
	lastEvent  Moment
	disturbing int // disturbances that have not ended
}

// NewRunner returns a runner for p. log, which may be nil, receives one line for each event.
func NewRunner(p *Program, traits Traits, env Environment, log func(string)) *Runner {
	r := &Runner{env: env, log: log, finished: make(chan struct{})}
	r.history = &History{Program: p, Traits: traits, Start: time.Now()}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Run executes the program, waits until everything that it has left should have expired, and looks for leftovers. The
// clients are then idle, and still open.
func (r *Runner) Run() {
	program := r.history.Program
	for slot := range program.Processes {
		r.slots = append(r.slots, r.start(slot))
	}
	for _, s := range program.Steps {
		r.startStep(s)
	}
	for _, f := range program.Faults {
		r.after(r.ctx, f.At, func() {
			r.Process(f.Process).awaitRequests(f.AfterRequests)
			r.Logf("fault %s", f.Do)
			r.env.Inject(f)
		})
	}
	go func() {
		r.running.Wait()
		close(r.finished)
	}()
	r.supervise()
	r.findLeftovers()
}

func (r *Runner) startStep(s *Step) {
	for i := range 1 + s.MoreCallers {
		r.after(r.ctx, s.At+Duration(i)*s.Interval, func() {
			for range 1 + s.MoreRounds {
				p := r.Process(s.Process)
				r.call(p.ctx, p, s, nil)
			}
		})
	}
}

// after calls f in a new goroutine after delay, unless ctx ends first.
func (r *Runner) after(ctx context.Context, delay Duration, f func()) {
	r.running.Go(func() {
		defer func() {
			if v := recover(); v != nil {
				r.Abort("panic", "%v\n%s", v, debug.Stack())
			}
		}()
		if task.Sleep(ctx, delay.Std()) {
			f()
		}
	})
}

// supervise observes the leases until the program has finished, and aborts one that does not finish.
func (r *Runner) supervise() {
	ticker := time.NewTicker(observeInterval)
	defer ticker.Stop()
	allowed := maxSilence + r.timeToGiveUp()
	for {
		select {
		case <-r.finished:
			return
		case <-r.ctx.Done():
			return
		case <-ticker.C:
		}
		r.observe("")
		r.mu.Lock()
		now := r.nowLocked()
		silence := now - r.lastEvent
		r.mu.Unlock()
		if silence > allowed || now > maxRunTime {
			r.Abort("stuck", "the program has not ended after %v; its last event was %v ago", now, silence)
		}
	}
}

// timeToGiveUp returns how long the calls of All whose leases may be too short can take before the first of them fails.
// Each has ten rounds, and they take turns, one in each poll.
func (r *Runner) timeToGiveUp() time.Duration {
	rounds := 0
	for _, s := range r.history.Program.Steps {
		if s.Do == "all" && (s.MaxHold > 0 || s.NoKeepalive) {
			rounds += 10 * (1 + s.MoreCallers)
		}
	}
	return time.Duration(rounds) * r.history.Traits.Poll
}

// Close closes the clients and returns the history.
func (r *Runner) Close() *History {
	r.cancel()
	<-r.finished
	for _, p := range r.history.Processes {
		p.client.Close() // its error repeats what the leases show
	}
	return r.history
}

// Context returns a context that ends when the run is aborted.
func (r *Runner) Context() context.Context { return r.ctx }

// Abort ends the run with a violation. Only the first call counts.
func (r *Runner) Abort(check, format string, args ...any) {
	r.update(func() {
		if r.history.Aborted == nil {
			r.history.Aborted = &Violation{Check: check, Text: fmt.Sprintf(format, args...)}
			r.eventLocked("aborted: %v", r.history.Aborted)
		}
	})
	r.cancel()
}

// Disturb records that d begins now. The caller calls end when it is over.
func (r *Runner) Disturb(d Disturbance) (end func()) {
	r.update(func() {
		d.From = r.nowLocked()
		d.To = d.From
		if d.Effect != ClockStepped {
			d.To += d.Amount
		}
		r.history.Disturbances = append(r.history.Disturbances, &d)
		r.disturbing++
	})
	return func() {
		r.update(func() {
			d.To = max(d.To, r.nowLocked())
			r.disturbing--
		})
	}
}

// Now returns a moment after all that have been recorded.
func (r *Runner) Now() Moment {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nowLocked()
}

// Logf adds a line to the log, if there is one.
func (r *Runner) Logf(format string, args ...any) {
	if r.log != nil {
		r.log(fmt.Sprintf("%9.4f ", time.Since(r.history.Start).Seconds()) + fmt.Sprintf(format, args...))
	}
}

// update calls f with the mutex held.
func (r *Runner) update(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
	r.journal.flush()
}

func (r *Runner) nowLocked() Moment {
	r.last = max(time.Since(r.history.Start), r.last+1)
	return r.last
}

// eventLocked logs an event and returns its moment. The first argument is the call, lease or process that it changes.
func (r *Runner) eventLocked(format string, args ...any) Moment {
	r.Logf(format, args...)
	r.journal.touch(args...)
	r.lastEvent = r.nowLocked()
	return r.lastEvent
}
