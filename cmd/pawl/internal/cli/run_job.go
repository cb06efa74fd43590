package cli

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/reentry"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
)

// job is one invocation of pawl run.
type job struct {
	*runOptions
	path string // of the command
	argv []string
	tick time.Time // with --schedule

	fingerprint string // of the backend; see backend.Fingerprint
	offers      string // the value of PAWL_JOIN for the command; empty: the inherited one

	files map[int]*os.File // of --print-lock and --status-fd; a File that is garbage closes its descriptor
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

// result is what became of a job.
type result struct {
	status
	process *process.Process // nil: the command was not started
}

// run runs the job and reports its status.
func (j *job) run() error {
	// A closed standard error must not kill pawl while the command runs.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	res, err := j.attempt()
	st, p := res.status, res.process
	st.Name = j.name
	st.Tick = j.tick.UTC()
	var f *failure
	if errors.As(err, &f) {
		st.Exit, st.Reason = f.code, f.text
	}
	if j.statusFD > 0 {
		st.Reason = j.g.log.w.Redactor.Redact(st.Reason)
		if werr := json.NewEncoder(console.JSONWriter{Writer: j.output(j.statusFD)}).Encode(st); werr != nil {
			j.g.log.note("--status-fd %d: %v", j.statusFD, werr)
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
func (j *job) output(fd int) console.Output {
	if j.files[fd] == nil {
		j.files[fd] = os.NewFile(uintptr(fd), "fd "+strconv.Itoa(fd))
	}
	return console.Output{Raw: j.files[fd], Redactor: j.g.log.w.Redactor}
}

// attempt acquires or joins the lock, runs the command and releases the lock.
func (j *job) attempt() (result, error) {
	var err error
	j.path, err = process.LookPath(j.argv[0]) // before waiting for the lock
	if err != nil {
		return result{}, j.notStarted(err)
	}
	signals := make(chan os.Signal, 16)
	process.Catch(signals, process.Ending()...)

	begin := driver.Now()
	j.target, err = j.g.target()
	if err != nil {
		return result{}, err
	}
	if looksLikePath(j.name) && j.target.kind != "zk" { // ZooKeeper's names are paths
		j.g.log.warn("%q is a name, not a file: another spelling of the same path is another lock, "+
			"and flock(1) on that file is not excluded", j.name)
	}
	if j.target.kind == "s3" {
		if err := process.ReserveStdin(); err != nil {
			return result{}, fmt.Errorf("keep the standard input from a credential process: %w", err)
		}
	}
	id := backend.Identity(j.target.url, j.g.prefix)
	j.fingerprint = j.currentFingerprint()
	t, err := j.join(id, signals)
	if t == nil && err == nil { // No outer pawl run holds the lock.
		return j.acquireAndRun(signals, id, begin)
	}
	st := status{WaitedMS: driver.Now().Sub(begin).Milliseconds()}
	if err != nil {
		return result{status: st}, err
	}
	defer t.Close()
	st.Joined = true
	j.ttl = time.Duration(t.TTL) * time.Millisecond
	j.g.log.detail("%q: joined after %s, token %d", j.name, console.Short(driver.Now().Sub(begin)), t.Token())
	grace := j.capped()
	// The longer lead stops this command before the outer run stops its own.
	w := lossWatch{policy: j.onLoss.policy, grace: grace, lead: 2 * leadOf(j.ttl)}
	s := &supervisor{job: j, lease: t, joined: t, signals: signals, watch: w, offer: j.offer(id, j.mode(), t.Hold, t)}
	return j.runCommand(st, s, func(bool, driver.Instant) error { return nil })
}

// acquireAndRun connects to the backend, waits for the lock and runs the command. id identifies the backend to nested
// runs, and begin is when the wait began.
func (j *job) acquireAndRun(signals chan os.Signal, id string, begin driver.Instant) (result, error) {
	d, err := j.connect(signals)
	if err != nil {
		return result{status: status{WaitedMS: j.unreachable.Milliseconds()}}, err
	}
	if j.currentFingerprint() != j.fingerprint {
		j.fingerprint = rand.Text() // It is unknown which configuration was used, so nested runs must ask the backend.
	}
	base := pawl.New(d)
	defer closeSoon(base)
	policy := pawl.Options{TTL: j.ttl, MaxHold: j.maxHold, MinHold: j.minHold, Note: j.reason,
		Holder: j.label(), Logger: j.g.log.clientLogger()}
	if j.plan != nil {
		return j.runTick(d, base.With(policy), signals, id, begin)
	}
	lease, err := j.await(base.With(policy), signals)
	st := status{WaitedMS: driver.Now().Sub(begin).Milliseconds()}
	if err != nil {
		return result{status: st}, err
	}
	s := j.newSupervisor(d, lease, signals, id, begin)
	return j.runCommand(st, s, func(failed bool, acquired driver.Instant) error {
		return j.release(base, lease, failed, acquired)
	})
}

// newSupervisor prepares to run the command under a lease of d. id and begin are those of acquireAndRun.
func (j *job) newSupervisor(d driver.Driver, lease *pawl.Lease, signals chan os.Signal, id string,
	begin driver.Instant) *supervisor {
	j.g.log.detail("%q: acquired after %s, token %d, in %s", j.name, console.Short(driver.Now().Sub(begin)),
		lease.Token(), j.target)
	if j.target.kind == "zk" && j.minHold > lease.TTL() {
		j.g.log.warn("--min-hold %s may end early: on ZooKeeper it lasts only for the session timeout after pawl exits",
			console.Short(j.minHold))
	}
	j.ttl = min(j.ttl, lease.TTL()) // the backend may grant less, as ZooKeeper does with a short session
	w := lossWatch{policy: j.onLoss.policy, grace: j.capped(), lead: leadOf(j.ttl)}
	s := &supervisor{job: j, lease: lease, signals: signals, watch: w, offer: j.offer(id, j.mode(), lease.ID(), lease)}
	if files, ok := d.(*filelock.Driver); ok {
		var err error
		s.lifeline, err = files.Lifeline()
		if err != nil {
			j.g.log.note("%q: if this pawl is killed, another may start before the command has ended: %v", j.name, err)
		}
	}
	return s
}

// runCommand runs the command of s and releases its lock. st is the status so far.
func (j *job) runCommand(st status, s *supervisor,
	release func(failed bool, acquired driver.Instant) error) (result, error) {
	defer s.close()
	s.execute()
	failed := s.startErr != nil || s.p.Result().Code != 0
	unlockErr := release(failed && s.lost == nil, s.acquired)
	return j.conclude(st, s, unlockErr)
}

// conclude returns the result of s, whose lock has been released with unlockErr. st is the status so far.
func (j *job) conclude(st status, s *supervisor, unlockErr error) (result, error) {
	st.Acquired = true
	st.Token = s.lease.Token()
	st.Lost = s.lost != nil
	st.HeldMS = driver.Now().Sub(s.acquired).Milliseconds()
	s.flush()
	if s.startErr != nil {
		return result{status: st}, j.notStarted(s.startErr)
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
		j.g.log.note("%q: cannot release the lock, so others wait until it expires: %v", j.name, unlockErr)
	default:
		j.g.log.detail("%q: released after %s", j.name, console.Short(driver.Now().Sub(s.acquired)))
	}
	return result{status: st, process: s.p}, j.exitFailure(s)
}

// exitFailure returns how pawl has to exit after the command of s has ended, or nil for success.
func (j *job) exitFailure(s *supervisor) error {
	r := s.p.Result()
	switch {
	case s.lost != nil:
		return &failure{code: j.lostCode, text: fmt.Sprintf("%q: %v; %s (exit %d)", j.name, s.lost, s.ending(),
			j.lostCode)}
	// This includes a command that exits with 128+n itself, as Java does.
	case s.forwarded != nil && r.Code == 128+process.Number(s.forwarded):
		return &failure{code: r.Code, signal: s.forwarded}
	case r.Signal != nil && r.Signal != os.Interrupt:
		return &failure{code: r.Code, text: fmt.Sprintf("%q: the command was ended by %s (exit %d)", j.name,
			process.SignalName(r.Signal), r.Code)}
	case r.Code != 0:
		return &failure{code: r.Code}
	}
	return nil
}

// capped returns the grace period, and warns if it is shorter than --kill-after.
func (j *job) capped() time.Duration {
	grace, capped := j.grace()
	if capped {
		j.g.log.warn("--kill-after %s is reduced to %s, a third of the ttl of %s, to leave time for renewals",
			console.Short(j.killAfter), console.Short(grace), console.Short(j.ttl))
	}
	return grace
}

// closeSoon closes the client, without waiting long for an unresponsive backend: what is not released expires.
func closeSoon(c *pawl.Client) {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		c.Close()
	}()
	select {
	case <-closed:
	case <-time.After(500 * time.Millisecond):
	}
}

func (j *job) notStarted(err error) error {
	var se *process.StartError
	if !errors.As(err, &se) {
		return err
	}
	f := &failure{code: se.Code, text: fmt.Sprintf("%v (exit %d)", se, se.Code)}
	if j.path == "" && j.command == "" && se.Code == process.NotFound && len(strings.Fields(j.argv[0])) > 1 {
		f.hint = "COMMAND and its arguments must be separate words. For a shell, write: pawl run -c 'COMMAND ARGUMENT' NAME"
	}
	return f
}

// release releases the lock, or keeps it for --lock-delay if the command failed.
func (j *job) release(base *pawl.Client, lease *pawl.Lease, failed bool, acquired driver.Instant) error {
	if !failed || j.lockDelay == 0 {
		return lease.Unlock()
	}
	// A minimum hold counts from the start of a lease, so move the hold to a new lease.
	ticket, err := lease.Detach()
	if errors.Is(err, errors.ErrUnsupported) {
		j.g.log.note("%q: --lock-delay is not supported by this backend: the lock is released", j.name)
		return lease.Unlock()
	} else if err != nil {
		return err
	}
	keep := max(j.lockDelay, j.minHold-driver.Now().Sub(acquired))
	ctx, stop := context.WithTimeout(context.Background(), min(3*time.Second, j.ttl))
	defer stop()
	last, err := base.With(pawl.Options{MinHold: keep}).Attach(ctx, ticket)
	if err != nil {
		return err
	}
	j.g.log.note("%q: the command failed: the lock stays held for %s (--lock-delay)", j.name, console.Short(keep))
	return last.Unlock()
}

// environment returns the command's environment.
func (j *job) environment(s *supervisor) []string {
	host, _ := os.Hostname()
	added := []string{
		"PAWL_HELD=1",
		"PAWL_LOCK=" + j.name,
		"PAWL_TOKEN=" + strconv.FormatInt(s.lease.Token(), 10),
		"PAWL_FENCE=" + strconv.FormatInt(s.lease.Token(), 10),
		fmt.Sprintf("PAWL_OWNER=%s@%s:%d", login(), host, os.Getpid()),
		"PAWL_TTL_MS=" + strconv.FormatInt(j.ttl.Milliseconds(), 10),
		"PAWL_MODE=" + j.mode(),
		"PAWL_BACKEND_KIND=" + j.target.kind,
	}
	if j.offers != "" {
		added = append(added, reentry.Variable+"="+j.offers)
	}
	if j.plan != nil {
		added = append(added, "PAWL_TICK="+j.tick.UTC().Format(time.RFC3339))
	}
	var env []string
	for _, e := range os.Environ() {
		name, _, _ := strings.Cut(e, "=")
		switch strings.TrimPrefix(name, byteOrderMark) {
		case reentry.Variable:
			if j.offers == "" {
				env = append(env, e)
			}
		case "PAWL_TICK":
			if j.plan == nil {
				env = append(env, e)
			}
		case backend.URLVariable, backend.PasswordVariable, backend.PasswordFileVariable:
			if !j.hideBackend {
				env = append(env, e)
			}
		case "PAWL_HELD", "PAWL_LOCK", "PAWL_FENCE", "PAWL_OWNER", "PAWL_TTL_MS", "PAWL_MODE", "PAWL_BACKEND_KIND",
			"PAWL_TOKEN", "PAWL_LOST_FD":
		default:
			env = append(env, e)
		}
	}
	return append(env, added...)
}

// label describes the holder as user:program. It omits the arguments, which may be secret.
func (j *job) label() string {
	program := j.argv[0]
	if words := strings.Fields(j.command); len(words) > 0 && !strings.ContainsAny(words[0], `="'$(){};`) {
		program = words[0] // of -c STRING
	}
	return fmt.Sprintf("%s:%.64s", login(), filepath.Base(program))
}

// login returns the name of the current user.
func login() string {
	if u, err := user.Current(); err == nil && u.Username != "" {
		return u.Username
	}
	return "uid " + strconv.Itoa(os.Getuid())
}
