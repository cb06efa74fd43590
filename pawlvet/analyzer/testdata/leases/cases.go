package leases

import (
	"context"
	"errors"
	"log"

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
		return err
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
