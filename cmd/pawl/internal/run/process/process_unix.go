//go:build unix

package process

import (
	"cmp"
	"errors"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
	"github.com/pawl-lock/pawl/internal/task"
)

// Process is a started command. It is safe for concurrent use. A program runs one at a time and starts no other
// children meanwhile, because Process reaps every child in order to reap the command's orphans.
type Process struct {
	c     Command
	pid   int
	group int // 0: none (Foreground)
	ended chan struct{}
	gone  chan struct{}
	tty   *terminal
	lost  *os.File // our end of the pipe of Command.LostFD; may be nil

	received chan os.Signal // the terminating signals that this process gets while the first process lives

	mu            sync.Mutex
	watchdog      *watchdogConn
	killAt        int64
	groups        groups
	result        Result
	wantsTerminal bool // the command should be in the foreground
	closed        bool
	atTTY         bool
}

// Start runs c. The watchdog kills it at killAt, an instant of Now, unless KillAt changes that; 0 means never. If Start
// returns nil, the command is running and the caller must forward the signals of Ending, and call Close.
func Start(c Command, killAt int64) (*Process, error) {
	p := &Process{c: c, killAt: killAt, groups: newGroups(c), ended: make(chan struct{}), gone: make(chan struct{})}
	adoptOrphans()
	closeStrays()
	fail := func(err error) (*Process, error) {
		p.Close()
		if _, ok := errors.AsType[*StartError](err); !ok {
			err = &StartError{Path: c.Path, Code: 70, Err: err}
		}
		return nil, err
	}
	var err error
	p.watchdog, err = startWatchdog(p.c)
	if err != nil {
		close(p.gone)
		return fail(err)
	}
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		<-p.gone
		return fail(err)
	}
	return p, nil
}

// run starts the command and waits for it, on one thread for as long as the command lives: Linux ties the death signal
// to the thread that forked.
func (p *Process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.gone)
	sigchld := make(chan os.Signal, 1)
	signal.Notify(sigchld, syscall.SIGCHLD)
	defer signal.Stop(sigchld)
	p.received = make(chan os.Signal, 16)
	signal.Notify(p.received, Ending()...)
	defer signal.Stop(p.received)

	if err := p.start(); err != nil {
		if p.pid != 0 {
			wait(p.pid) // the launcher
			close(p.ended)
		}
		started <- err
		return
	}
	close(started)

	p.reapUntil(sigchld, func() bool { return isClosed(p.ended) })
	p.reapUntil(sigchld, func() bool { return !p.remains() })
}

// reapUntil reaps children until done returns true. SIGCHLD reports the end of most processes, since we adopt orphans.
// It polls for the others, and for new sessions.
func (p *Process) reapUntil(sigchld <-chan os.Signal, done func() bool) {
	const minPoll, maxPoll = 5 * time.Millisecond, time.Second
	poll := time.NewTimer(minPoll)
	defer poll.Stop()
	p.reap()
	for polls := 0; !done(); {
		select {
		case <-sigchld:
			p.reap()
		case <-poll.C:
			polls++
			poll.Reset(task.Backoff(minPoll, maxPoll, polls))
			p.reap()
			p.mu.Lock()
			p.followSessionsLocked()
			p.mu.Unlock()
		}
	}
}

// start forks the launcher, informs the watchdog, and lets the launcher proceed.
func (p *Process) start() error {
	path, err := program()
	if err != nil {
		return err
	}
	var open []*os.File
	defer func() {
		for _, f := range open {
			f.Close()
		}
	}()
	pipe := func() (r, w *os.File, err error) {
		r, w, err = os.Pipe()
		if err == nil {
			open = append(open, r, w)
		}
		return r, w, err
	}
	startR, startW, err1 := pipe()
	statusR, statusW, err2 := pipe()
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	stdin := uintptr(0)
	if p.c.NoStdin {
		null, err := os.Open(os.DevNull)
		if err != nil {
			return err
		}
		open = append(open, null)
		stdin = null.Fd()
	}
	fds := newFDTable(stdin)
	p.tty = openTerminal()
	env := p.tty.addOwnGroup(p.c.Env)
	if p.c.LostFD != "" {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		open = append(open, r)
		p.lost = w
		env = append(env[:len(env):len(env)], p.c.LostFD+"="+strconv.Itoa(fds.add(r.Fd())))
	}
	for _, f := range p.c.PassHigh {
		fds.addFrom(firstHigh, f.Fd())
	}
	start, status := fds.add(startR.Fd()), fds.add(statusW.Fd())
	argv := append([]string{watchdog.Name, "launch", strconv.Itoa(start), strconv.Itoa(status), p.c.Path}, p.c.Argv...)

	attr := &syscall.SysProcAttr{Setpgid: !p.c.Foreground}
	dieWithParent(attr)
	p.pid, err = syscall.ForkExec(path, argv, &syscall.ProcAttr{Env: env, Files: fds, Sys: attr})
	if err != nil {
		return err
	}
	p.register()
	if _, err := startW.Write([]byte{1}); err != nil {
		return err
	}
	statusW.Close()
	return p.launchError(statusR)
}

// register informs the watchdog of the forked launcher, and gives it the terminal if it is to have it.
func (p *Process) register() {
	if !p.c.Foreground {
		p.group = p.pid
	}
	p.mu.Lock()
	p.informLocked()
	p.mu.Unlock()
	if p.group != 0 && !p.c.NoStdin && p.tty.interactive() {
		p.wantsTerminal = p.tty.give(p.group)
	}
}

// launchError waits until the launcher has executed the command, and returns the error that it has reported, if any.
func (p *Process) launchError(status io.Reader) error {
	b, _ := io.ReadAll(status)
	if len(b) == 0 {
		return nil
	}
	n, _ := strconv.Atoi(string(b))
	return startError(p.c.Path, syscall.Errno(n))
}

func startError(path string, errno syscall.Errno) error {
	e := &StartError{Path: path, Code: NotExecutable, Err: errno}
	switch errno {
	case syscall.ENOENT:
		e.Code = NotFound
		if _, err := os.Stat(path); err == nil {
			e.Err = errors.New("its interpreter does not exist")
		}
		if line := firstLine(path); strings.HasPrefix(line, "#!") && strings.HasSuffix(line, "\r") {
			e.Err = errors.New("it has Windows line endings (CRLF), so the name of its interpreter ends with a " +
				"carriage return: convert it with dos2unix")
		}
	case syscall.ENOEXEC:
		e.Err = errors.New("it is neither a script nor a program for this machine")
		if line := firstLine(path); strings.HasPrefix(line, "\xff\xfe") || strings.HasPrefix(line, "\xfe\xff") {
			e.Err = errors.New("it is in UTF-16: save it as UTF-8")
		}
	}
	return e
}

// firstLine returns the beginning of a file, up to its first line feed. It is empty if the file cannot be read.
func firstLine(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, 256))
	line, _, _ := strings.Cut(string(head), "\n")
	return line
}

// informLocked sends the watchdog all that it needs.
func (p *Process) informLocked() {
	group, pid := p.group, p.pid
	if p.groups.ownEnded {
		group, pid = 0, 0
	}
	p.watchdog.send('g', int64(group))
	p.watchdog.send('p', int64(pid))

	p.watchdog.send('o', int64(p.groups.mark.SupervisorGroup))
	p.watchdog.send('s', int64(p.groups.mark.Session))
	p.watchdog.sendChanges('+', '-', nil, p.groups.others)
	p.watchdog.sendChanges('>', '<', nil, p.groups.mark.Sessions)

	p.watchdog.send('k', p.killAt)
}

// reap collects the children that have exited or stopped, without blocking.
func (p *Process) reap() {
	for {
		var ws unix.WaitStatus
		pid, err := unix.Wait4(-1, &ws, unix.WNOHANG|unix.WUNTRACED, nil)
		isFirst := pid == p.pid && !isClosed(p.ended) // Later, another process can get that ID.
		switch {
		case err == unix.EINTR:
			continue
		case err != nil || pid <= 0:
			return
		case isFirst && ws.Stopped():
			p.stopped(ws.StopSignal())
		case ws.Stopped():
		case isFirst:
			p.onFirstExit(resultOf(ws))
		default:
			p.onOtherExit(pid, resultOf(ws))
		}
	}
}

func resultOf(ws unix.WaitStatus) Result {
	if ws.Signaled() {
		return Result{Code: 128 + int(ws.Signal()), Signal: ws.Signal()}
	}
	return Result{Code: ws.ExitStatus()}
}

func (p *Process) onFirstExit(r Result) {
	p.mu.Lock()
	defer p.mu.Unlock()

	// A signal that was sent to both processes, as by pkill -f, can end the command before the caller forwards it.
	signal.Stop(p.received) // This waits for those that are being delivered.
	for len(p.received) > 0 {
		sig := <-p.received
		p.groups.onSignal(sig.(syscall.Signal))
	}

	p.result = r
	p.groups.onExit(r)
	clear(p.groups.sent)
	close(p.ended)
}

// onOtherExit handles the end of the watchdog or of an orphan.
func (p *Process) onOtherExit(pid int, r Result) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.groups.onReaped(pid)
	switch {
	case p.watchdog != nil && pid == p.watchdog.pid:
		p.replaceWatchdogLocked()
	case isClosed(p.ended):
		p.groups.onExit(r)
	}
}

// replaceWatchdogLocked starts a new watchdog in place of one that has ended.
func (p *Process) replaceWatchdogLocked() {
	p.watchdog.w.Close()
	p.watchdog = nil
	if p.closed {
		return
	}
	if g, err := startWatchdog(p.c); err == nil {
		p.watchdog = g
		p.informLocked()
	}
}

// Ended is closed when the command's first process has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Gone is closed when its whole group has ended, and its other groups too.
func (p *Process) Gone() <-chan struct{} { return p.gone }

// Result returns how the first process ended; zero before Ended.
func (p *Process) Result() Result {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.result
}

// KillAt sets the instant of Now at which the watchdog kills the command, even if this process hangs; 0 means never.
func (p *Process) KillAt(t int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t == p.killAt {
		return
	}
	p.killAt = t
	if !p.closed {
		p.watchdog.send('k', t)
	}
}

// Lose closes the pipe that Command.LostFD names, so that the command reads end-of-file.
func (p *Process) Lose() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lost != nil {
		p.lost.Close()
		p.lost = nil
	}
}

// Dismiss waits until Gone is closed, and then takes the terminal back and tells the watchdog to kill nothing.
func (p *Process) Dismiss() {
	<-p.gone
	p.Lose()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.closed = true
	p.tty.takeBack(p.group)
	p.atTTY = p.tty.inForeground()
	p.tty.close()

	// The watchdog stays, for Command.Hold.
	p.watchdog.send('s', watchdog.NoSession)
	p.watchdog.send('g', 0)
	p.watchdog.send('p', 0)
}

// Close is Dismiss, and ends the watchdog.
func (p *Process) Close() {
	p.Dismiss()
	p.mu.Lock()
	g := p.watchdog
	p.watchdog = nil
	p.mu.Unlock()
	if g != nil {
		unix.Kill(g.pid, unix.SIGKILL)
		wait(g.pid)
		g.w.Close()
	}
}

// wait waits for a child that has ended, or is about to.
func wait(pid int) {
	for {
		if _, err := unix.Wait4(pid, nil, 0, nil); err != unix.EINTR {
			return
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
