package task

import "context"

type holdsOnlyKey struct{}

// HoldsOnly returns a context under which pawl.Client.Inspect does not read a stored result. It is for callers that poll
// for holders: that read is a second request, and may be large.
func HoldsOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, holdsOnlyKey{}, true)
}

// IsHoldsOnly reports whether ctx comes from [HoldsOnly].
func IsHoldsOnly(ctx context.Context) bool { return ctx.Value(holdsOnlyKey{}) != nil }
