package recipes

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
)

// BeginEdit locks a document for ten minutes, and returns a ticket for FinishEdit.
func BeginEdit(ctx context.Context, locks *pawl.Client, document, user string) (string, error) {
	editing := locks.With(pawl.Options{TTL: 10 * time.Minute, Holder: user})
	lease, err := editing.Mutex("document:" + document).TryLock(ctx)
	if err != nil {
		return "", err
	}
	defer lease.Unlock() // releases the lock only if Detach has not ended the lease
	return lease.Detach()
}

// FinishEdit saves and unlocks, on any replica. It returns pawl.ErrNotHeld if the ten minutes are over, or if the edit
// is finished already.
func FinishEdit(ctx context.Context, locks *pawl.Client, ticket string, save func(context.Context) error) error {
	// Two requests with one ticket could both attach it, as after a double click.
	saving := locks.Mutex(fmt.Sprintf("save:%x", sha256.Sum256([]byte(ticket))))
	return saving.Do(ctx, func(ctx context.Context) error {
		lease, err := locks.Attach(ctx, ticket)
		if err != nil {
			return err
		}
		defer lease.Unlock()
		return save(lease.Context(ctx))
	})
}
