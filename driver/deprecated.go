package driver

import "context"

// Joiner acquires several names in one atomic step.
//
// Deprecated: The client no longer calls it, and a driver need not implement it. pawl.All acquires the names one by
// one, in a fixed order.
type Joiner interface {
	TryAll(ctx context.Context, ps []Place) ([]Grant, error)
}
