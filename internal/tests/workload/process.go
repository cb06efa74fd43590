package workload

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
)

// Exit is how a process ended during its program.
type Exit string

// The exits.
const (
	Closed  Exit = "closed"
	Crashed Exit = "crashed"
)

// Process is one client of the backend. When it is closed or crashes, a new process takes its slot.
type Process struct {
	ID   int // unique in a run
	Slot int // the number that steps and faults use for it; -1 for the process that looks for leftovers

	// Guarded by the mutex of the runner.
	Exit            Exit
	Exiting, Exited Moment // the call of Close, and its return
	CloseErr        error
	OpenEvents      int // events Acquired, less those of the ends of leases
	requests        int
	triggers        []trigger

	runner *Runner
	client *pawl.Client
	ctx    context.Context // ends at a crash
	cancel context.CancelFunc
}

// trigger is a function that is due during a certain request of a process.
type trigger struct {
	request int
	f       func()
}

func (p *Process) String() string { return fmt.Sprint("p", p.ID) }

// Client returns the client of the process.
func (p *Process) Client() *pawl.Client { return p.client }

// Crashed reports whether the process has crashed. The environment must then drop all its messages.
func (p *Process) Crashed() bool {
	p.runner.mu.Lock()
	defer p.runner.mu.Unlock()
	return p.Exit == Crashed
}

// NoteRequest counts a request that the process is sending.
func (p *Process) NoteRequest() {
	p.runner.mu.Lock()
	defer p.runner.mu.Unlock()
	p.requests++
	p.triggers = slices.DeleteFunc(p.triggers, func(t trigger) bool {
		if t.request == p.requests {
			time.AfterFunc(rand.N(2*p.runner.history.Program.Latency.Std()+1), t.f)
		}
		return t.request == p.requests
	})
}

// duringRequest calls f while the n-th request from now is under way.
func (p *Process) duringRequest(n int, f func()) {
	p.runner.update(func() { p.triggers = append(p.triggers, trigger{p.requests + n, f}) })
}

// maxRequestWait is how long Close or a fault waits for the request during which it is to happen.
const maxRequestWait = 3 * time.Second

// awaitRequests blocks until the n-th request from now is under way, for at most maxRequestWait.
func (p *Process) awaitRequests(n int) {
	if n == 0 {
		return
	}
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	p.duringRequest(n, cancel)
	task.Sleep(ctx, maxRequestWait)
}

func (p *Process) onEvent(e pawl.Event) {
	switch e.Op {
	case pawl.Acquired:
		p.runner.update(func() { p.OpenEvents++ })
	case pawl.Released, pawl.Lost:
		p.runner.update(func() { p.OpenEvents-- })
	case pawl.Renewed:
		if p.runner.history.Program.BlockedHooks {
			<-p.runner.finished
		}
	}
	if p.runner.history.Program.PanickingHooks {
		panic("a bug in the hook")
	}
}

// blockedHandler is a slog.Handler that blocks until a channel is closed.
type blockedHandler struct {
	slog.Handler
	until <-chan struct{}
}

func (blockedHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h blockedHandler) Handle(context.Context, slog.Record) error {
	<-h.until
	return nil
}

// Process returns the process that has a slot now.
func (r *Runner) Process(slot int) *Process {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.slots[slot%len(r.slots)]
}

// NewProcess returns a process without a client, for using a driver of the environment directly.
func (r *Runner) NewProcess(slot int) *Process { return &Process{Slot: slot, runner: r} }

// start returns a new process with its client.
func (r *Runner) start(slot int) *Process {
	p := r.NewProcess(slot)
	p.ctx, p.cancel = context.WithCancel(r.ctx)
	r.update(func() {
		p.ID = len(r.history.Processes)
		r.history.Processes = append(r.history.Processes, p)
	})
	opts := pawl.Options{Holder: p.String(), Logger: slog.New(slog.DiscardHandler), Slice: r.history.Program.Slice.Std()}
	if r.history.Program.Hooks {
		opts.OnEvent = p.onEvent
	}
	if r.history.Program.BlockedHooks {
		opts.Logger = slog.New(blockedHandler{slog.DiscardHandler, r.finished})
	}
	p.client = pawl.New(r.env.Open(p)).With(opts).With(r.part.Options)
	return p
}

// Crash ends p without letting it send another message, and starts a new process in its slot. It blocks until the
// goroutines of p have ended.
func (r *Runner) Crash(p *Process) { r.replace(p, Crashed) }

func (r *Runner) replace(p *Process, exit Exit) {
	next := r.start(p.Slot)
	r.mu.Lock()
	if p.Exit != "" {
		r.mu.Unlock()
		return
	}
	p.Exit = exit
	p.Exiting = r.eventLocked("%v is %s", p, exit)
	r.slots[p.Slot] = next
	r.mu.Unlock()

	if exit == Crashed {
		p.cancel()
	}
	err := p.client.Close()
	r.update(func() {
		p.CloseErr = err
		p.Exited = r.eventLocked("%v has ended: %v", p, err)
	})
	r.observe("")
}
