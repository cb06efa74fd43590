package recipes

import (
	"context"
	"sync"

	"github.com/pawl-lock/pawl"
)

// ByName implements an interface whose Unlock takes a name.
type ByName struct {
	Locks *pawl.Client

	mu     sync.Mutex
	leases map[string][]*pawl.Lease // oldest first; more than one only if the earlier ones were lost
}

func (b *ByName) Lock(ctx context.Context, name string) error {
	lease, err := b.Locks.Mutex(name).Lock(ctx)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.leases == nil {
		b.leases = map[string][]*pawl.Lease{}
	}
	b.leases[name] = append(b.leases[name], lease)
	return nil
}

// Unlock releases the oldest lease, so a caller that lost the lock cannot release it under its successor.
func (b *ByName) Unlock(name string) error {
	b.mu.Lock()
	leases := b.leases[name]
	if len(leases) > 1 {
		b.leases[name] = leases[1:]
	} else {
		delete(b.leases, name)
	}
	b.mu.Unlock()
	if len(leases) == 0 {
		return pawl.ErrNotHeld
	}
	return leases[0].Unlock()
}
