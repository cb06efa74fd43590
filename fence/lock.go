package fence

import (
	"context"
	"fmt"
	"slices"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockinfo"
)

// Lock is what [Do] acquires: a [*pawl.Mutex], a [*pawl.RWMutex] for writing, or several of those in [pawl.All].
//
// Each holder of such a lock has a larger token than all holders before it. That is not true of a semaphore, a read
// lock, or one name in two backends, so Do returns [pawl.ErrInvalid] for them. For a backend without tokens, Do returns
// an error that matches both ErrInvalid and [ErrNoToken].
type Lock interface {
	Do(ctx context.Context, fn func(context.Context) error) error
}

// resourcesOf returns the names of lock, sorted. All transactions claim in that order, whatever the backends of their
// locks, so no two of them wait for each other's claims.
func resourcesOf(lock Lock) ([]string, error) {
	locks, err := lockinfo.Of(lock)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, l := range locks {
		if err := checkResource(l.Name); err != nil {
			return nil, err
		}
		switch {
		case l.NoTokens:
			return nil, fmt.Errorf("fence: %q: %w: %s: %w", l.Name, ErrNoToken, tokenAdvice, pawl.ErrInvalid)
		case l.Kind == driver.Permits:
			return nil, unordered(l.Name, "a semaphore", "fence with a Mutex, and acquire the semaphore around the call")
		case l.Kind == driver.Read:
			return nil, unordered(l.Name, "a read lock", "pass the RWMutex itself to write, or call Table.ClaimShared to read")
		case slices.Contains(names, l.Name):
			return nil, unordered(l.Name, "one name in two backends", "give it through one client, or use two names")
		}
		names = append(names, l.Name)
	}

	slices.Sort(names)
	return names, nil
}

func unordered(name, what, advice string) error {
	return fmt.Errorf("fence: %q: the tokens of %s are not ordered: %s: %w", name, what, advice, pawl.ErrInvalid)
}
