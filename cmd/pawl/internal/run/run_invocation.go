package run

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/outer"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/reentry"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/client/carried"
)

// invocation is one call of pawl run.
type invocation struct {
	*runOptions
	path string // of the command
	argv []string

	called, tick time.Time // with --schedule: when pawl was started, and the tick that this belongs to

	fingerprint string // of the backend; see backend.Fingerprint
	offers      string // the value of PAWL_JOIN for the command; empty: the inherited one

	files map[int]*os.File // of --print-lock and --status-fd; a File that is garbage closes its descriptor

	lastRenewal atomic.Pointer[pawl.Event] // of the lock; nil before the first one
}

// status is what --status-fd writes: one line of JSON at the end.
type status struct {
	Name     string `json:"name"`
	Acquired bool   `json:"acquired"`
	Joined   bool   `json:"joined,omitempty"` // under the lock of an outer pawl run
	Lost     bool   `json:"lost"`
	Child    *int   `json:"child"` // exit code of the command; null: it did not run
	Signal   string `json:"signal,omitempty"`
	Exit     int    `json:"exit"`
	Reason   string `json:"reason,omitempty"`
	Token    int64  `json:"token,omitempty"`
	WaitedMS int64  `json:"waited_ms"`
	HeldMS   int64  `json:"held_ms"`

	Tick      time.Time `json:"tick,omitzero"`
	TickState string    `json:"tick_state,omitempty"` // why the command did not run: TickError.Reason
}

// result is what became of an invocation.
type result struct {
	status
	process *process.Process // nil: the command was not started
}

// run runs the command under its lock, and reports the status.
func (inv *invocation) run() error {
	// A closed standard error must not kill pawl while the command runs.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	res, err := inv.attempt()
	st, p := res.status, res.process
	st.Name = inv.name
	st.Tick = inv.tick.UTC()
	if f, ok := errors.AsType[*exit.Failure](err); ok {
		st.Exit, st.Reason = f.Code, f.Text
	}
	if inv.statusFD > 0 {
		if p != nil || errors.Is(err, pawl.ErrHeld) {
			inv.g.AllowName(inv.name)
		}
		st.Reason = console.Reword(inv.g.Log.Out.Redactor.Redact(st.Reason))
		if werr := json.NewEncoder(console.JSONWriter{Writer: inv.output(inv.statusFD)}).Encode(st); werr != nil {
			inv.g.Log.Note("--status-fd %d: %v", inv.statusFD, werr)
		}
	}
	if p != nil && !st.Lost && p.AtTerminal() && p.Result().Signal == os.Interrupt {
		if p.HadTerminal() {
			process.DieWithGroupOf(os.Interrupt)
		} else {
			process.DieOf(os.Interrupt)
		}
	}
	return err
}

// output returns an inherited descriptor as an Output.
func (inv *invocation) output(fd int) console.Output {
	if inv.files[fd] == nil {
		inv.files[fd] = os.NewFile(uintptr(fd), "fd "+strconv.Itoa(fd))
	}
	return console.Output{Raw: inv.files[fd], Redactor: inv.g.Log.Out.Redactor}
}

// attempt acquires or joins the lock, runs the command and releases the lock.
func (inv *invocation) attempt() (result, error) {
	var err error
	inv.path, err = process.LookPath(inv.argv[0]) // before waiting for the lock
	if err != nil {
		return result{}, inv.refuse(inv.notStarted(err))
	}
	if zone := inv.cronZone(inv.called); zone != nil {
		inv.g.Log.Warn("%s", zone.advice)
	}
	signals := make(chan os.Signal, 16)
	process.Catch(signals, process.Ending()...)

	begin := driver.Now()
	inv.target, err = inv.g.ChosenTarget()
	if err != nil {
		return result{}, err
	}
	if looksLikePath(inv.name) && inv.target.Kind != "zk" { // ZooKeeper's names are paths
		inv.g.Log.Warn("%q is a name, not a file: another spelling of the same path is another lock, "+
			"and flock(1) on that file is not excluded", inv.name)
	}
	if inv.target.Kind == "s3" {
		if err := process.ReserveStdin(); err != nil {
			return result{}, fmt.Errorf("keep the standard input from a credential process: %w", err)
		}
	}
	id := backend.Identity(inv.target.URL, inv.g.Prefix)
	inv.fingerprint = inv.currentFingerprint()
	t, err := inv.join(id, signals)
	if t == nil && err == nil { // No outer pawl run holds the lock in this backend.
		if err := inv.g.CheckDefault(inv.target); err != nil && !inv.isCoveredByOuterRun() {
			return result{}, err
		}
		return inv.acquireAndRun(signals, id, begin)
	}
	st := status{WaitedMS: driver.Now().Sub(begin).Milliseconds()}
	if err != nil {
		return result{status: st}, err
	}
	defer t.Close()
	st.Joined = true
	inv.ttl = time.Duration(t.TTL) * time.Millisecond
	inv.g.Log.Detail("%q: joined after %s, token %d", inv.name, console.Short(driver.Now().Sub(begin)), t.Token())
	grace := inv.capped()
	// The longer lead stops this command before the outer run stops its own.
	w := lossWatch{policy: inv.onLoss.policy, grace: grace, lead: 2 * leadOf(inv.ttl)}
	offer := inv.offer(id, inv.mode(), t.Hold, t)
	s := &supervisor{invocation: inv, lease: t, joined: t, signals: signals, watch: w, offer: offer}
	return inv.runCommand(st, s, func(bool, driver.Instant) error { return nil })
}

// acquireAndRun connects to the backend, waits for the lock and runs the command. id identifies the backend to nested
// runs, and begin is when the wait began.
func (inv *invocation) acquireAndRun(signals chan os.Signal, id string, begin driver.Instant) (result, error) {
	d, err := inv.connect(signals)
	if err != nil {
		return result{status: status{WaitedMS: inv.waitUsed.Milliseconds()}}, err
	}
	if inv.currentFingerprint() != inv.fingerprint {
		// It is unknown which configuration was used, so nested runs must ask the backend.
		inv.fingerprint = rand.Text()
	}

	base := pawl.New(d)
	defer cmdkit.CloseSoon(base)
	policy := pawl.Options{TTL: inv.ttl, MaxHold: inv.maxHold, MinHold: inv.minHold, Note: inv.reason,
		Holder: inv.label(), Logger: inv.g.Log.ClientLogger(), OnEvent: inv.recordRenewal}
	if inv.plan != nil {
		return inv.runTick(d, base.With(policy), signals, id, begin)
	}

	lease, err := inv.await(base.With(policy), signals)
	st := status{WaitedMS: driver.Now().Sub(begin).Milliseconds()}
	if err != nil {
		return result{status: st}, err
	}

	s := inv.newSupervisor(d, lease, signals, id, begin)
	return inv.runCommand(st, s, func(failed bool, acquired driver.Instant) error {
		return inv.release(d, lease, failed, acquired)
	})
}

// recordRenewal keeps the result of a renewal. A lease reports it only at its deadline, after the command was stopped.
func (inv *invocation) recordRenewal(e pawl.Event) {
	if e.Op == pawl.Renewed && e.Name == inv.name {
		inv.lastRenewal.Store(&e)
	}
}

// newSupervisor prepares to run the command under a lease of d. id and begin are those of acquireAndRun.
func (inv *invocation) newSupervisor(d driver.Driver, lease *pawl.Lease, signals chan os.Signal, id string,
	begin driver.Instant) *supervisor {
	inv.g.Log.Detail("%q: acquired after %s, token %d, in %s", inv.name, console.Short(driver.Now().Sub(begin)),
		lease.Token(), inv.target)
	inv.ttl = min(inv.ttl, lease.TTL()) // the backend may grant less, as ZooKeeper does with a short session
	w := lossWatch{policy: inv.onLoss.policy, grace: inv.capped(), lead: leadOf(inv.ttl)}
	offer := inv.offer(id, inv.mode(), lease.ID(), lease)
	s := &supervisor{invocation: inv, lease: lease, signals: signals, watch: w, offer: offer}
	if files, ok := d.(*filelock.Driver); ok {
		var err error
		s.lifeline, err = files.Lifeline()
		if err != nil {
			inv.g.Log.Note("%q: if this pawl is killed, another may start before the command has ended: %v",
				inv.name, err)
		}
	}
	return s
}

// runCommand runs the command of s and releases its lock. st is the status so far.
func (inv *invocation) runCommand(st status, s *supervisor,
	release func(failed bool, acquired driver.Instant) error) (result, error) {
	defer s.close()
	s.execute()
	failed := s.startErr != nil || s.p.Result().Code != 0
	unlockErr := release(failed && s.lost == nil, s.acquired)
	return inv.conclude(st, s, unlockErr)
}

// conclude returns the result of s, whose lock has been released with unlockErr. st is the status so far.
func (inv *invocation) conclude(st status, s *supervisor, unlockErr error) (result, error) {
	st.Acquired = true
	st.Token = s.lease.Token()
	st.Lost = s.lost != nil
	st.HeldMS = driver.Now().Sub(s.acquired).Milliseconds()
	s.flush()
	if s.startErr != nil {
		return result{status: st}, inv.notStarted(s.startErr)
	}
	r := s.p.Result()
	st.Child = &r.Code
	if r.Signal != nil {
		st.Signal = process.SignalName(r.Signal)
	}
	var lost *pawl.LostError
	switch {
	case st.Lost:
	case errors.As(unlockErr, &lost):
		st.Lost = true
		s.lost = fmt.Errorf("the lock was lost before the command ended (%s)", lost.Reason)
	case unlockErr != nil:
		inv.g.Log.Note("%q: cannot release the lock, so others wait until it expires: %v", inv.name, unlockErr)
	default:
		inv.g.Log.Detail("%q: released after %s", inv.name, console.Short(driver.Now().Sub(s.acquired)))
	}
	return result{status: st, process: s.p}, inv.exitFailure(s)
}

// exitFailure returns how pawl has to exit after the command of s has ended, or nil for success.
func (inv *invocation) exitFailure(s *supervisor) error {
	r := s.p.Result()
	switch {
	case s.lost != nil:
		return &exit.Failure{Code: inv.lostCode, Text: fmt.Sprintf("%q: %v; %s (exit %d)", inv.name, s.lost, s.ending(),
			inv.lostCode)}
	// This includes a command that exits with 128+n itself, as Java does.
	case s.forwarded != nil && r.Code == 128+process.Number(s.forwarded):
		return &exit.Failure{Code: r.Code, Signal: s.forwarded}
	case r.Signal != nil && r.Signal != os.Interrupt:
		return &exit.Failure{Code: r.Code, Text: fmt.Sprintf("%q: the command was ended by %s (exit %d)", inv.name,
			process.SignalName(r.Signal), r.Code)}
	case r.Code != 0:
		return &exit.Failure{Code: r.Code}
	}
	return nil
}

// capped returns the grace period, and warns if it is shorter than --kill-after.
func (inv *invocation) capped() time.Duration {
	grace, capped := inv.grace()
	if capped {
		inv.g.Log.Warn("--kill-after %s is reduced to %s, a third of the ttl of %s, to leave time for renewals",
			console.Short(inv.killAfter), console.Short(grace), console.Short(inv.ttl))
	}
	return grace
}

func (inv *invocation) notStarted(err error) error {
	var se *process.StartError
	if !errors.As(err, &se) {
		return err
	}
	f := &exit.Failure{Code: se.Code, Text: fmt.Sprintf("%v (exit %d)", se, se.Code)}
	if inv.path == "" && inv.command == "" && se.Code == process.NotFound && len(strings.Fields(inv.argv[0])) > 1 {
		f.Hint = "COMMAND and its arguments must be separate words. For a shell, write: pawl run -c 'COMMAND ARGUMENT' NAME"
	}
	return f
}

// release releases the lock, or keeps it for --lock-delay if the command failed.
func (inv *invocation) release(d driver.Driver, lease *pawl.Lease, failed bool, acquired driver.Instant) error {
	if !failed || inv.lockDelay == 0 {
		return lease.Unlock()
	}
	if _, outlivesProcess := d.(driver.Attacher); !outlivesProcess {
		inv.g.Log.Note("%q: --lock-delay is not supported by this backend: the lock is released", inv.name)
		return lease.Unlock()
	}

	keep := max(inv.lockDelay, inv.minHold-driver.Now().Sub(acquired))
	err := carried.UnlockAndKeep(lease.Context(context.Background()), keep)
	if err != nil {
		return err
	}
	inv.g.Log.Note("%q: the command failed: the lock stays held for %s (--lock-delay)", inv.name, console.Short(keep))
	return nil
}

// environment returns the command's environment.
func (inv *invocation) environment(s *supervisor) []string {
	host, _ := os.Hostname()
	added := []string{
		"PAWL_HELD=1",
		"PAWL_LOCK=" + inv.name,
		"PAWL_TOKEN=" + strconv.FormatInt(s.lease.Token(), 10),
		"PAWL_FENCE=" + strconv.FormatInt(s.lease.Token(), 10),
		fmt.Sprintf("PAWL_OWNER=%s@%s:%d", cmdkit.Login(), host, os.Getpid()),
		"PAWL_TTL_MS=" + strconv.FormatInt(inv.ttl.Milliseconds(), 10),
		"PAWL_MODE=" + inv.mode(),
		"PAWL_BACKEND_KIND=" + inv.target.Kind,
	}
	if inv.target.IsWiderThanDefault() {
		added = append(added, outer.Variable+"="+outer.Value(inv.target.Kind))
	}
	if inv.offers != "" {
		added = append(added, reentry.Variable+"="+inv.offers)
	}
	if inv.plan != nil {
		added = append(added, "PAWL_TICK="+inv.tick.UTC().Format(time.RFC3339))
	}
	var env []string
	for _, e := range os.Environ() {
		name, _, _ := strings.Cut(e, "=")
		switch strings.TrimPrefix(name, cmdkit.ByteOrderMark) {
		case reentry.Variable:
			if inv.offers == "" {
				env = append(env, e)
			}
		case "PAWL_TICK":
			if inv.plan == nil {
				env = append(env, e)
			}
		case backend.URLVariable, backend.PasswordVariable, backend.PasswordFileVariable:
			if !inv.hideBackend {
				env = append(env, e)
			}
		default:
			if !slices.Contains(outer.RunVariables, strings.TrimPrefix(name, cmdkit.ByteOrderMark)) {
				env = append(env, e)
			}
		}
	}
	return append(env, added...)
}

// label describes the holder as user:program. It omits the arguments, which may be secret.
func (inv *invocation) label() string {
	program := inv.argv[0]
	if words := strings.Fields(inv.command); len(words) > 0 && !strings.ContainsAny(words[0], `="'$(){};`) {
		program = words[0] // of -c STRING
	}
	return fmt.Sprintf("%s:%.64s", cmdkit.Login(), filepath.Base(program))
}
