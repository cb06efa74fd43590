package run

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/reentry"
	"github.com/pawl-lock/pawl/driver"
)

// supervisor runs a command and stops it before its lease ends.
type supervisor struct {
	*invocation
	lease    held
	joined   *joinedLock // set if the lease is an outer run's
	lifeline *os.File    // while it is open in any process, the file backend counts the holder as alive; may be nil
	signals  chan os.Signal
	watch    lossWatch
	offer    *reentry.Offer // lets nested runs join; nil: none

	acquired  driver.Instant
	startErr  error // why the command was not started
	p         *process.Process
	forwarded os.Signal // the last signal that was forwarded, and when
	passedAt  driver.Instant
	lost      error // why the lock was lost; nil: not lost

	printed chan struct{} // closed when the last message of post has been printed; nil: there was none
}

// post prints a message in the background, after the earlier ones. Standard error may block, and that must not delay
// SIGKILL or leave the watchdog with an old deadline.
func (s *supervisor) post(printf func(string, ...any), format string, args ...any) {
	earlier, printed := s.printed, make(chan struct{})
	s.printed = printed
	go func() {
		defer close(printed)
		if earlier != nil {
			<-earlier
		}
		printf(format, args...)
	}()
}

// flush waits until the messages of post have been printed.
func (s *supervisor) flush() {
	if s.printed != nil {
		<-s.printed
	}
}

// execute starts the command and supervises it until it has ended. The caller must call close after the release.
func (s *supervisor) execute() {
	s.acquired = driver.Now()
	signal.Notify(s.signals, process.Forwarded()...)
	s.startErr = s.start(s.environment(s))
	if s.startErr == nil {
		s.supervise()
	}
}

// close ends the watchdog and the offer.
func (s *supervisor) close() {
	if s.p != nil {
		s.p.Close()
	}
	if s.offer != nil {
		s.offer.Close()
	}
}

// start prints the lock, if that is wanted, and starts the command.
func (s *supervisor) start(env []string) error {
	if s.printLock > 0 {
		line := fmt.Sprintf("name=%q fence=%d ttl=%s\n", s.name, s.lease.Token(), console.Short(s.ttl))
		if _, err := fmt.Fprint(s.output(s.printLock), line); err != nil {
			s.g.Log.Note("--print-lock %d: %v", s.printLock, err)
		}
	}
	if !s.awaitSafeStart() {
		s.lost = s.lossReason(s.lease.Err())
		return &exit.Failure{Code: s.lostCode, Text: fmt.Sprintf("%q: %v; the command was not started (exit %d)", s.name,
			s.lost, s.lostCode)}
	}
	c := process.Command{
		Path: s.path, Argv: s.argv, Env: env, NoStdin: !s.passStdin, Foreground: s.foreground,
		LostFD: "PAWL_LOST_FD", Suspending: s.suspending,
	}
	c.Hold = s.lifeline // so that the lock passes on when the watchdog has seen the command end
	if s.joined != nil {
		c.Hold = s.joined.File()
	}
	if s.offer != nil {
		c.Scratch = s.offer.Path()
		c.PassHigh = append(c.PassHigh, s.offer.Pipe())
		if s.lifeline != nil { // a joined command may be outside the group that the watchdog waits for
			c.PassHigh = append(c.PassHigh, s.lifeline)
		}
		if proof, err := s.offer.Proof(); err == nil {
			defer proof.Close()
			c.PassHigh = append(c.PassHigh, proof)
		}
	}
	var err error
	s.p, err = process.Start(c, s.watchdogAt())
	return err
}

// awaitSafeStart reports whether the lease is valid for longer than the grace period. If it is about to end, as after a
// slow response, it waits for a renewal.
func (s *supervisor) awaitSafeStart() bool {
	for end := driver.Now().Add(s.ttl); s.lease.Err() == nil && driver.Now() < end; time.Sleep(5 * time.Millisecond) {
		watch := s.watch
		act, _ := watch.step(driver.Now(), s.deadline(), s.lost != nil)
		if act == doNothing {
			s.watch = watch
			return true
		}
	}
	return false
}

// deadline returns a lower bound for the lease's deadline.
func (s *supervisor) deadline() driver.Instant {
	now := driver.Now()
	return now.Add(time.Until(s.lease.Deadline()))
}

// watchdogAt returns the watch's instant on the clock of the watchdog.
func (s *supervisor) watchdogAt() int64 {
	at := s.watch.watchdogAt()
	if at == 0 {
		return 0
	}
	return process.Now() + int64(at.Until())
}

// supervise forwards signals and watches the lease until the whole command has ended.
func (s *supervisor) supervise() {
	const unkillable = 2 * time.Second
	var (
		poll     = min(max(s.ttl/12, 10*time.Millisecond), time.Second) // a lease does not report renewals
		tick     = time.NewTimer(0)
		ended    = s.p.Ended()
		lost     = s.lease.Done()
		endedAt  driver.Instant // when the first process ended
		killedAt driver.Instant
		armedAt  = s.watch.watchdogAt()
		gone     = s.p.Gone()
	)
	defer tick.Stop()
	defer s.p.Dismiss()
	for {
		now := driver.Now()
		lerr := s.lease.Err()
		act, next := s.watch.step(now, s.deadline(), lerr != nil)
		s.apply(act, now, lerr)
		if act == doKill {
			killedAt = now
		}
		if at := s.watch.watchdogAt(); at != armedAt {
			armedAt = at
			s.p.KillAt(s.watchdogAt())
		}
		s.renewOffer()
		if gone == nil && s.done() {
			return
		}
		wait := poll
		if gone == nil {
			wait = min(wait, 20*time.Millisecond)
		}
		if next != 0 {
			wait = min(wait, max(next.Sub(now), time.Millisecond))
		}
		tick.Reset(wait)
		select {
		case sig := <-s.signals:
			if s.joined != nil && s.lost != nil && sig == s.forwarded {
				continue // the outer run reports the same loss
			}
			s.forward(sig)
			if gone == nil && s.offer != nil && slices.Contains(process.Ending(), sig) {
				s.offer.Extend(0) // joiners may be outside the process group
			}
		case <-lost:
			lost = nil
		case <-ended:
			ended, endedAt = nil, driver.Now()
		case <-gone:
			gone = nil
			s.p.Dismiss()
		case <-tick.C:
		}
		if endedAt != 0 && driver.Now().Sub(endedAt) > s.remainingDelay(gone == nil) {
			endedAt = 0
			s.noteRemaining(gone == nil)
		}
		if killedAt != 0 && driver.Now().Sub(killedAt) > unkillable {
			killedAt = 0
			s.post(s.g.Log.Note, "%q: SIGKILL has not ended the command: %s", s.name, describeLeft(s.p.Members()))
		}
	}
}

// apply does to the command what the loss watch has decided. lerr is the lease's error, if it has ended.
func (s *supervisor) apply(act action, now driver.Instant, lerr error) {
	switch act {
	case doSignal:
		s.p.Stopping()
		s.p.Lose()
		sig := s.onLoss.signal
		if sig == nil {
			sig = process.Term
		}
		// Do not repeat a signal that the outer run has just sent.
		if s.joined == nil || sig != s.forwarded || now.Sub(s.passedAt) > s.watch.grace {
			s.forward(sig)
			s.signal(cont)
		}
		s.recordLoss(lerr, "the command gets "+process.SignalName(sig))
	case doKill:
		s.p.Stopping()
		s.p.Lose()
		s.signal(process.Kill)
		s.recordLoss(lerr, "the command is killed")
	case doWarn:
		s.p.Lose()
		s.recordLoss(lerr, "the command continues without it (--on-loss warn)")
	}
}

// renewOffer publishes the lease's deadline to joiners.
func (s *supervisor) renewOffer() {
	if s.offer == nil {
		return
	}
	until := instant(s.lease.Deadline())
	if s.lost != nil {
		until = 0
	}
	if err := s.offer.Extend(until); err != nil {
		s.post(s.g.Log.Detail, "%q: %v", s.name, err)
	}
}

// done reports whether all joiners have ended. Those of a lost lease end before its deadline.
func (s *supervisor) done() bool {
	return s.offer == nil || s.offer.Alone() || s.lost != nil && driver.Now() >= s.watch.deadline
}

// forward sends a signal to the command. Only a terminating signal replaces another in s.forwarded, since systemd,
// timeout(1) and an outer run send SIGCONT after SIGTERM.
func (s *supervisor) forward(sig os.Signal) {
	if ending := process.Ending(); slices.Contains(ending, sig) || !slices.Contains(ending, s.forwarded) {
		s.forwarded, s.passedAt = sig, driver.Now()
	}
	s.signal(sig)
}

func (s *supervisor) signal(sig os.Signal) {
	if err := s.p.Signal(sig); err != nil {
		s.post(s.g.Log.Note, "%q: cannot send %s to the command: %v", s.name, process.SignalName(sig), err)
	}
}

// recordLoss records why the lock was first lost, and prints what happens to the command.
func (s *supervisor) recordLoss(lerr error, what string) {
	if s.lost == nil {
		s.lost = s.lossReason(lerr)
	}
	s.post(s.g.Log.Note, "%q: %v: %s", s.name, s.lost, what)
}

// lossReason says why the command must not run. lerr is the lease's error, if it has ended.
func (s *supervisor) lossReason(lerr error) error {
	var l *pawl.LostError
	renewal := s.lastRenewal.Load()
	switch {
	case lerr == nil && renewal != nil && renewal.Err != nil:
		// It is not wrapped: in the error of a tick, ErrUnknown would say that the end of the run may not be stored.
		return fmt.Errorf("the lock is being lost: the backend did not confirm a renewal in time: %v", renewal.Err)
	case lerr == nil:
		return errors.New("the lock is being lost: the backend did not confirm a renewal in time")
	case !errors.As(lerr, &l):
		return lerr
	case l.Reason == pawl.Expired && l.Err != nil:
		return fmt.Errorf("the lock is lost: the backend did not confirm a renewal in time: %w", l.Err)
	case l.Reason == pawl.Expired:
		return errors.New("the lock is lost: the backend did not confirm a renewal in time")
	case l.Reason == pawl.Revoked:
		return errors.New("the lock is lost: it was force-released, deleted or has expired in the backend")
	case l.Reason == pawl.TooLong:
		return fmt.Errorf("the lock was held for --max-hold %s", console.Short(s.maxHold))
	}
	return fmt.Errorf("the lock is lost: %s", l.Reason)
}

// ending says how the command of a lost lock ended.
func (s *supervisor) ending() string {
	r := s.p.Result()
	if r.Signal != nil {
		return "the command was ended by " + process.SignalName(r.Signal)
	}
	return fmt.Sprintf("the command ended with code %d", r.Code)
}

// suspending tells a user who pressed Ctrl-Z what that means.
func (s *supervisor) suspending() {
	left := console.Short(max(0, time.Until(s.lease.Deadline())).Round(time.Second))
	if s.onLoss.policy == lossWarn {
		s.g.Log.Note("%q: stopped: the lock is lost unless you continue within %s", s.name, left)
		return
	}
	s.g.Log.Note("%q: stopped: the lock is lost and the command killed unless you continue within %s", s.name, left)
}
