package leases

import (
	"context"
	"errors"
	"log"
	"net/http"

	"github.com/pawl-lock/pawl"
)

var (
	m   *pawl.Mutex
	ctx context.Context
)

func work() error { return nil }

func dropped() error {
	_, err := m.Lock(ctx) // want `leaked-lease`
	return err
}

func errorPath() error {
	lease, err := m.Lock(ctx) // want `leaked-lease`
	if err != nil {
		return err
	}
	if err = work(); err != nil {
		return errors.New("the work failed")
	}
	return lease.Unlock()
}

func nextIteration() {
	for {
		lease, err := m.TryLock(ctx) // want `leaked-lease`
		if err != nil || work() != nil {
			continue
		}
		lease.Unlock()
	}
}

func severalLocks() int64 {
	if leases, err := pawl.All(m).Lock(ctx); err == nil { // want `leaked-lease`
		leases.Context(ctx)
	}
	return 0
}

func deferred() error {
	lease, err := m.TryLock(ctx)
	switch {
	case errors.Is(err, pawl.ErrHeld):
		return nil
	case err != nil:
		return err
	}
	defer lease.Unlock()
	return work()
}

func typedError() error {
	lease, err := m.TryLock(ctx)
	if held, ok := errors.AsType[*pawl.HeldError](err); ok {
		return held
	} else if err != nil {
		return err
	}
	if work() != nil {
		log.Fatal("the process ends")
	}
	return lease.Unlock()
}

func returned() (*pawl.Lease, error) {
	lease, err := m.Lock(ctx)
	return lease, err
}

func named() (lease *pawl.Lease, err error) {
	lease, err = m.Lock(ctx)
	return
}

func inClosure() func() {
	lease, _ := m.Lock(ctx)
	return func() { lease.Unlock() }
}

func detached() (string, error) {
	lease, err := m.Lock(ctx)
	if err != nil {
		return "", err
	}
	return lease.Detach()
}

func busy(err error) bool { return errors.Is(err, pawl.ErrHeld) }

func helperTestsTheError() error {
	lease, err := m.TryLock(ctx)
	if busy(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer lease.Unlock()
	return work()
}

func leaksAfterTheHelper() error {
	lease, err := m.TryLock(ctx) // want `leaked-lease`
	if busy(err) {
		return nil
	}
	return lease.Err()
}

func translatesTheError(translate func(error) error) error {
	lease, err := m.TryLock(ctx)
	err = translate(err)
	if err != nil {
		return err
	}
	return lease.Unlock()
}

func switchesOnTheType() error {
	lease, err := m.TryLock(ctx)
	switch err.(type) {
	case nil:
		return lease.Unlock()
	}
	return err
}

func errorInAField(result *struct{ err error }) {
	var lease *pawl.Lease
	lease, result.err = m.Lock(ctx)
	if result.err != nil {
		return
	}
	lease.Unlock()
}

// The caller can unlock through pawl.FromContext.

func returnsTheContext() (context.Context, error) {
	lease, err := m.Lock(ctx)
	if err != nil {
		return nil, err
	}
	return lease.Context(ctx), nil
}

func returnsTheRequest(r *http.Request) *http.Request {
	lease, _ := m.Lock(ctx)
	locked := lease.Context(r.Context())
	return r.WithContext(locked)
}

func sendsTheContext(jobs chan context.Context) {
	lease, _ := m.Lock(ctx)
	jobs <- lease.Context(ctx)
}

func onlyUsesTheContext(ctx context.Context, work func(context.Context) error) error {
	lease, err := m.Lock(ctx) // want `leaked-lease`
	if err != nil {
		return err
	}
	ctx = lease.Context(ctx)
	return work(ctx)
}
