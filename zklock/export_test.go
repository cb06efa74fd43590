package zklock

import "context"

// SweepOnce runs one sweep, and reports whether it has scheduled another.
func SweepOnce(ctx context.Context, d *Driver) (scheduled bool, err error) {
	s := &sweeper{driver: d}
	defer s.close()
	err = s.sweep(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.next.IsZero(), err
}
