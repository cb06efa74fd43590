// Package fromcontext unlocks a lease that it finds in a context. Nothing is reported.
package fromcontext

import (
	"context"

	"github.com/pawl-lock/pawl"
)

func finish(ctx context.Context) error { return pawl.FromContext(ctx, "job").Unlock() }

func run(ctx context.Context, m *pawl.Mutex) error {
	lease, err := m.Lock(ctx)
	if err != nil {
		return err
	}
	return finish(lease.Context(ctx))
}
