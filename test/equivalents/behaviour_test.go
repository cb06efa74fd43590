package equivalents

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/safety"
	"github.com/pawl-lock/pawl/memlock"
)

const name = "stock:1001"

// scenario has one backend, and a clock that starts at 0.
type scenario struct {
	*testing.T
	backend *memlock.Driver
	began   time.Time

	// ctx is cancelled after an hour. Renewals keep fake time running, so synctest cannot detect a wait without an end.
	ctx context.Context
}

func inFakeTime(tests ...func(scenario)) func(*testing.T) {
	return func(t *testing.T) {
		for _, test := range tests {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Hour, cancel)

				test(scenario{t, memlock.New(), time.Now(), ctx})
				if ctx.Err() != nil {
					t.Error("the scenario still waited after an hour")
				}
			})
		}
	}
}

// mutex returns the lock through the client of a new process.
func (s scenario) mutex(o pawl.Options) *pawl.Mutex {
	locks := pawl.New(s.backend.Share())
	s.Cleanup(func() { locks.Close() })
	return locks.With(o).Mutex(name)
}

// other returns the lock of a new process with default options.
func (s scenario) other() *pawl.Mutex { return s.mutex(pawl.Options{}) }

func (s scenario) lock(m *pawl.Mutex) *pawl.Lease {
	s.Helper()
	lease, err := m.Lock(s.ctx)
	s.want(err, nil)
	s.Cleanup(func() { lease.Unlock() })
	return lease
}

func (s scenario) want(got, want error) {
	s.Helper()
	if !errors.Is(got, want) {
		s.Fatalf("%sgot %v, want %v", safety.ViolationIfAccepted(got, want), got, want)
	}
}

// wantClock checks the time since the start, in whole seconds.
func (s scenario) wantClock(want time.Duration) {
	s.Helper()
	if got := time.Since(s.began); got.Truncate(time.Second) != want {
		s.Errorf("after %v, want %v", got, want)
	}
}

func nothing(context.Context) error { return nil }

func ttlDoesNotLimitWork(s scenario) {
	const ttl = 8 * time.Second
	lease := s.lock(s.mutex(pawl.Options{TTL: ttl}))
	time.Sleep(10 * ttl)
	s.want(lease.Err(), nil)

	err := s.other().TryDo(s.ctx, nothing)
	s.want(err, pawl.ErrHeld)
	if held, _ := errors.AsType[*pawl.HeldError](err); held.Remaining <= 0 || held.Remaining > ttl {
		s.Errorf("the hold expires in %v, want at most %v", held.Remaining, ttl)
	}
}

func waitIsBounded(s scenario) {
	holder := s.lock(s.other())
	time.AfterFunc(25*time.Second, func() { holder.Unlock() })

	m := s.mutex(pawl.Options{Wait: 10 * time.Second})
	s.want(m.Do(s.ctx, nothing), pawl.ErrHeld)
	s.wantClock(10 * time.Second)

	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
	defer cancel()
	s.want(s.other().Do(ctx, nothing), pawl.ErrHeld)
	s.wantClock(20 * time.Second)

	s.lock(m)
	s.wantClock(25 * time.Second)
}

func tryDoesNotWait(s scenario) {
	s.lock(s.other())
	m := s.mutex(pawl.Options{Wait: 10 * time.Second})

	_, err := m.TryLock(s.ctx)
	s.want(err, pawl.ErrHeld)
	s.want(m.TryDo(s.ctx, nothing), pawl.ErrHeld)
	s.wantClock(0)
}

func lossEndsWork(s scenario) {
	err := s.other().Do(s.ctx, func(ctx context.Context) error {
		s.backend.Expire(name)
		time.Sleep(pawl.DefaultTTL)
		s.want(context.Cause(ctx), pawl.ErrLost)
		return nil
	})
	s.want(err, pawl.ErrLost)
}

func nestedTryReenters(s scenario) {
	m := s.other()
	nested := func(ctx context.Context) error { return m.TryDo(ctx, nothing) }
	s.want(m.Do(s.ctx, nested), nil)

	m = s.mutex(pawl.Options{NoReentry: true})
	s.want(m.Do(s.ctx, nested), pawl.ErrHeld)
}

func onlyContextOfLeaseReenters(s scenario) {
	m := s.mutex(pawl.Options{Wait: time.Minute})
	s.want(m.Do(s.ctx, func(ctx context.Context) error { return m.Do(ctx, nothing) }), nil)

	lease := s.lock(m)
	s.want(m.Do(lease.Context(s.ctx), nothing), nil)
	s.wantClock(0)

	s.want(m.Do(s.ctx, nothing), pawl.ErrHeld)
	s.wantClock(time.Minute)
}

func fixedLeaseExpires(s scenario) {
	lease := s.lock(s.mutex(pawl.Options{TTL: 30 * time.Second, NoKeepalive: true}))
	<-lease.Context(s.ctx).Done()
	s.wantClock(29 * time.Second)

	s.lock(s.other())
	s.wantClock(30 * time.Second)
}

func maxHoldFreesLater(s scenario) {
	const maxHold = 30 * time.Second
	lease := s.lock(s.mutex(pawl.Options{MaxHold: maxHold}))
	<-lease.Context(s.ctx).Done()
	s.wantClock(maxHold)

	s.lock(s.other())
	if longer := (time.Since(s.began) - maxHold).Truncate(time.Second); longer == 0 || longer > pawl.DefaultTTL {
		s.Errorf("the lock was free %v after MaxHold, want up to a TTL", longer)
	}
}

func waitsForFixedLease(s scenario) {
	holder := s.lock(s.other())
	time.AfterFunc(15*time.Second, func() { holder.Unlock() })

	m := s.mutex(pawl.Options{Wait: 10 * time.Second, TTL: 30 * time.Second, NoKeepalive: true})
	s.want(m.Do(s.ctx, nothing), pawl.ErrHeld)
	s.wantClock(10 * time.Second)

	lease := s.lock(m)
	s.wantClock(15 * time.Second)

	// The 30 s count from the acquisition.
	<-lease.Context(s.ctx).Done()
	s.wantClock(44 * time.Second)
	s.lock(s.other())
	s.wantClock(45 * time.Second)
}

func lateUnlockIsHarmless(s scenario) {
	lost := s.lock(s.mutex(pawl.Options{NoKeepalive: true}))
	next := s.lock(s.other())

	s.want(lost.Unlock(), pawl.ErrLost)
	s.want(s.other().TryDo(s.ctx, nothing), pawl.ErrHeld)
	s.want(next.Unlock(), nil)
}
