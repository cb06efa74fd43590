package model_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
	"pgregory.net/rapid"
)

// onceWindow outlasts every history.
const onceWindow = 30 * 24 * time.Hour

// onceKeys are never force-released, so their promises hold without exception.
var onceKeys = []string{"o1", "o2", "o3"}

var errDeclined = errors.New("declined")

// onceState is what the ledger knows about one key.
type onceState struct {
	running   map[int]*pawl.Lease
	succeeded map[int]bool // runs whose function returned nil
	result    int          // the run that a caller got without an error; 0: none
}

// once calls Once with a function that succeeds or fails.
func (m *machine) once(t *rapid.T) func() {
	p, pol, key := m.open(t), pick(t, "policy", policies), pick(t, "key", onceKeys)
	fails := rapid.IntRange(0, 2).Draw(t, "fails") > 0
	work := pick(t, "work", []time.Duration{0, time.Millisecond, 400 * time.Millisecond, 5 * time.Second})
	timeout := pick(t, "timeout", []time.Duration{2 * time.Millisecond, time.Second, 20 * time.Second})
	l := m.ledger
	return func() {
		ctx, cancel := context.WithTimeout(p.ctx, timeout)
		defer cancel()
		v, err := pawl.Once(ctx, p.with[pol], key, onceWindow, func(ctx context.Context) (int, error) {
			run := l.onceBegins(key, pawl.FromContext(ctx, key))
			time.Sleep(work)
			l.mu.Lock()
			defer l.mu.Unlock()
			s := l.onces[key]
			delete(s.running, run)
			if s.succeeded[run] = !fails; fails {
				return 0, errDeclined
			}
			return run, nil
		})
		l.onceReturned(fmt.Sprint(p.name, " ", pol.name), key, v, err)
	}
}

// onceBegins enters a run and returns its number.
func (l *ledger) onceBegins(key string, lease *pawl.Lease) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.n++
	s := l.onces[key]
	l.log("run %d of %q begins", l.n, key)
	if lease.Err() == nil {
		if s.result != 0 {
			l.complain("VIOLATION: run %d of %q begins after run %d was recorded", l.n, key, s.result)
		}
		for run, other := range s.running {
			if other.Err() == nil {
				l.complain("VIOLATION: runs %d and %d of %q are live at once", l.n, run, key)
			}
		}
	}
	s.running[l.n] = lease
	return l.n
}

func (l *ledger) onceReturned(caller, key string, run int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log("%s once %q: run %d, %v", caller, key, run, err)
	switch s := l.onces[key]; {
	case isAny(err, errDeclined, pawl.ErrHeld, pawl.ErrUnavailable, pawl.ErrLost, pawl.ErrUnknown, pawl.ErrClosed):
	case err != nil:
		l.complain("once %q: unexpected error %v", key, err)
	case !s.succeeded[run]:
		l.complain("VIOLATION: once %q returns run %d, which has not succeeded", key, run)
	case s.result != 0 && s.result != run:
		l.complain("VIOLATION: once %q returns the runs %d and %d", key, s.result, run)
	default:
		s.result = run
	}
}
