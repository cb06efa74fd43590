// Package holdsonly marks a context so that pawl.Client.Inspect does not read a stored result. It is for callers that
// poll for holders: that read is a second request, and may be large.
package holdsonly

import "context"

type key struct{}

// Context returns a copy of ctx with the mark.
func Context(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Requested reports whether ctx has the mark.
func Requested(ctx context.Context) bool { return ctx.Value(key{}) != nil }
