// Package scratch lets pawl doctor ask a driver's Open for a temporary root, so that its exercise creates no directory
// that applications share. Only zklock needs that, because a directory there belongs to the user who creates it.
package scratch

import "context"

// Root is shared by drivers that are opened one after another. The first creates it, and deletes it when it is closed.
type Root struct {
	Path string // empty until the first driver is open
}

type key struct{}

// With returns a context whose drivers share a new Root.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, &Root{}) }

// From returns the Root of ctx, or nil.
func From(ctx context.Context) *Root {
	root, _ := ctx.Value(key{}).(*Root)
	return root
}
