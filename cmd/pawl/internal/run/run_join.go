package run

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/outer"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/reentry"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
)

// held is a lock that a command runs under: a lease, or the joined lock of an outer pawl run.
type held interface {
	Token() int64
	Deadline() time.Time // until when the lease is valid
	Err() error          // nil while the lease is valid
	Done() <-chan struct{}
}

// joinedLock is the lock of an outer pawl run, which renews it.
type joinedLock struct {
	*reentry.Joiner
	maxAt   driver.Instant // 0: none
	tooLong bool
}

var (
	errOuterLost  = errors.New("the lock is lost: the outer pawl run has lost it, or has ended")
	errOuterStale = errors.New("the lock is lost: the outer pawl run did not renew it in time")
)

func (t *joinedLock) Token() int64          { return t.Info.Token }
func (t *joinedLock) Done() <-chan struct{} { return nil } // the supervisor polls Err
func (t *joinedLock) Deadline() time.Time {
	return time.Now().Add(time.Duration(t.Until() - process.Now()))
}

func (t *joinedLock) Err() error {
	switch until := t.Until(); {
	case until == 0:
		return errOuterLost
	case process.Now() >= until:
		return errOuterStale
	case t.tooLong || t.maxAt != 0 && driver.Now() >= t.maxAt:
		t.tooLong = true
		return &pawl.LostError{Reason: pawl.TooLong}
	}
	return nil
}

// join joins the lock if an outer pawl run holds it. Otherwise it returns nil.
func (inv *invocation) join(backendID string, signals <-chan os.Signal) (*joinedLock, error) {
	if backendID == "" || inv.permits > 0 { // permits never re-enter
		return nil, nil
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	stop := inv.interruptible(signals, cancel)
	var readErr error
	found, err := reentry.Find(backendID, inv.name, process.Inherited(), func(offer reentry.Info) bool {
		same := offer.Fingerprint == inv.fingerprint
		if !same && readErr == nil {
			same, readErr = inv.backendHas(ctx, offer.Hold)
		}
		return same
	})
	if s := stop(); s != nil {
		if found != nil {
			found.Close()
		}
		return nil, inv.interrupted(s)
	}
	switch {
	case errors.Is(err, reentry.ErrEnded):
		return nil, inv.outerEnded()
	case errors.Is(err, reentry.ErrUnproven):
		return nil, exit.Usagef("run: %q is held by the outer pawl run, but this one cannot join: %v. Keep descriptors "+
			"open when starting it (Python's subprocess: close_fds=False), or unset %s to wait for the lock",
			inv.name, err, reentry.Variable)
	case errors.Is(err, reentry.ErrNoFile):
		return nil, exit.Usagef("run: %q is held by the outer pawl run, but this one cannot join: %v. Set its TMPDIR to a "+
			"writable directory, or unset %s to wait for the lock", inv.name, err, reentry.Variable)
	case errors.Is(err, fs.ErrPermission):
		return nil, &exit.Failure{Code: exit.Permission,
			Text: fmt.Sprintf("%q: it is held by the outer pawl run, which another user runs: %v (exit %d)",
				inv.name, err, exit.Permission)}
	case err != nil:
		return nil, &exit.Failure{Code: exit.Internal,
			Text: fmt.Sprintf("%q: %v: unset %s to acquire the lock separately (exit %d)", inv.name, err,
				reentry.Variable, exit.Internal)}
	case found == nil:
		return nil, readErr // The lock may be the outer run's, for which this run would wait forever.
	}
	t := &joinedLock{Joiner: found}
	err = inv.joinable(found.Mode)
	if err == nil {
		err = inv.awaitJoiners(t, signals)
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	if inv.maxHold > 0 {
		t.maxAt = driver.Now().Add(inv.maxHold)
	}
	return t, nil
}

// isCoveredByOuterRun reports whether the innermost pawl run around this one holds a lock of the same name that excludes
// all whom this run has to exclude. That lock may be in any backend.
func (inv *invocation) isCoveredByOuterRun() bool {
	mode := os.Getenv("PAWL_MODE")
	covers := mode == "exclusive" || mode == "fair" || mode == "write" || mode == "read" && inv.shared
	return covers && os.Getenv("PAWL_LOCK") == inv.name && !outer.HasInnermostEnded()
}

// backendHas reports whether the backend that this run reaches lists a hold of the lock.
func (inv *invocation) backendHas(ctx context.Context, hold string) (bool, error) {
	d, err := inv.g.Open(ctx, inv.target, backend.OpenExisting)
	if backend.Unused(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	c := pawl.New(d)
	defer cmdkit.CloseSoon(c)
	ctx, stop := context.WithTimeout(ctx, inv.g.Timeout)
	defer stop()
	info, err := c.Inspect(callctx.HoldsOnly(callctx.ForWrite(ctx)), inv.name)
	if err != nil && !backend.Unused(err) {
		return false, inv.target.Failure(err)
	}
	return slices.ContainsFunc(info.Holders, func(h pawl.Holder) bool { return h.ID == hold }), nil
}

// currentFingerprint returns the fingerprint of the backend as it is configured now.
func (inv *invocation) currentFingerprint() string {
	ctx, stop := context.WithTimeout(context.Background(), inv.g.Timeout)
	defer stop()
	return backend.Fingerprint(ctx, inv.target.URL)
}

func (inv *invocation) outerEnded() error {
	return &exit.Failure{Code: inv.lostCode, Text: fmt.Sprintf("%q: %v: the outer pawl run has lost it or has exited. "+
		"To acquire it again, unset %s (exit %d)", inv.name, reentry.ErrEnded, reentry.Variable, inv.lostCode)}
}

// joinable returns an error if inv cannot join a lock that the outer run holds in the given mode.
func (inv *invocation) joinable(outer string) error {
	if inv.plan != nil {
		return exit.Usagef("run: the outer pawl run holds %q, which blocks every tick: pass --schedule to that run instead",
			inv.name)
	}
	if outer == "read" && !inv.shared {
		return exit.Usagef("run: the outer pawl run holds %q shared (-s), so an exclusive run inside it would wait forever",
			inv.name)
	}
	return nil
}

// awaitJoiners waits until no conflicting joiner is running.
func (inv *invocation) awaitJoiners(t *joinedLock, signals <-chan os.Signal) error {
	begin := driver.Now()
	reported := inv.skip || inv.g.Log.Quiet
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		locked := t.TryLock(inv.shared)
		waited := driver.Now().Sub(begin)
		switch {
		case t.Err() != nil:
			return inv.outerEnded()
		case locked:
			return nil
		case inv.nonblock || inv.wait > 0 && waited >= inv.wait:
			if inv.skip {
				return &exit.Failure{Code: exit.OK}
			}
			return &exit.Failure{Code: inv.conflict, Text: fmt.Sprintf("%q: held by another command inside the outer "+
				"pawl run (exit %d)", inv.name, inv.conflict)}
		case !reported && waited > inv.g.NoticeDelay():
			reported = true
			inv.g.Log.Note("waiting for %q: held by another command inside the outer pawl run", inv.name)
		}
		select {
		case s := <-signals:
			return inv.interrupted(s)
		case <-tick.C:
		}
	}
}

// offer lets a pawl run inside the command join the lock.
func (inv *invocation) offer(backendID, mode, hold string, h held) *reentry.Offer {
	if backendID == "" || mode == "permits" {
		return nil
	}
	info := reentry.Info{Mode: mode, Hold: hold, Token: h.Token(), TTL: inv.ttl.Milliseconds(),
		Fingerprint: inv.fingerprint}
	o, err := reentry.New(backendID, inv.name, info, instant(h.Deadline()))
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case err != nil:
		inv.g.Log.Detail("%q: a pawl run of this name inside the command will not be able to join the lock: %v",
			inv.name, err)
		inv.offers = reentry.EnvironWithoutFile(backendID, inv.name)
		return nil
	}
	inv.offers = o.Environ()
	return o
}

// instant converts t to the clock that all processes of the machine share.
func instant(t time.Time) int64 { return process.Now() + int64(time.Until(t)) }

// heldByOuterRun reports whether an outer pawl run holds the lock, under another spelling of the backend.
func heldByOuterRun(info pawl.Info) bool {
	for _, h := range info.Holders {
		if h.ID != "" && reentry.Holds(h.ID, process.Inherited()) {
			return true
		}
	}
	return false
}
