// Package forwrite marks a context whose reads decide what is written next, so they should not come from a standby that lags.
// A pool with several PostgreSQL hosts prefers the primary from its first use with such a context. It is a hint, on which
// exclusion never depends.
package forwrite

import "context"

type key struct{}

// Context returns a copy of ctx with the mark.
func Context(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Requested reports whether ctx has the mark.
func Requested(ctx context.Context) bool { return ctx.Value(key{}) != nil }
