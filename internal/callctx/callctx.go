// Package callctx has the context values that pass between the client, the command and the drivers, for needs that the
// public API does not cover. Exclusion never depends on one.
package callctx

import "context"

type (
	forWriteKey    struct{}
	holdsOnlyKey   struct{}
	seekHoldKey    struct{}
	scratchRootKey struct{}
)

// ForWrite returns a copy of ctx whose reads decide what is written next, so they should not come from a standby that
// lags. A pool with several PostgreSQL hosts prefers the primary from its first use with such a context.
func ForWrite(ctx context.Context) context.Context {
	return context.WithValue(ctx, forWriteKey{}, true)
}

// IsForWrite reports whether ctx comes from [ForWrite].
func IsForWrite(ctx context.Context) bool { return ctx.Value(forWriteKey{}) != nil }

// HoldsOnly returns a copy of ctx with which pawl.Client.Inspect does not read a stored result. It is for callers that
// poll for holders: that read is a second request, and may be large.
func HoldsOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, holdsOnlyKey{}, true)
}

// IsHoldsOnly reports whether ctx comes from [HoldsOnly].
func IsHoldsOnly(ctx context.Context) bool { return ctx.Value(holdsOnlyKey{}) != nil }

// SeekHold returns a copy of ctx for an Inspect that has to show whether the hold with the given ID exists. The ID comes from
// the history of a job. A driver that shares its results with another layout then searches that layout too.
func SeekHold(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, seekHoldKey{}, id)
}

// SoughtHold returns the ID that [SeekHold] has put into ctx, or "".
func SoughtHold(ctx context.Context) string {
	id, _ := ctx.Value(seekHoldKey{}).(string)
	return id
}

// ScratchRoot is a temporary root that pawl doctor requests from a driver's Open, so that its exercise creates no
// directory that applications share. Only zklock needs that, because a directory there belongs to the user who creates it.
//
// Drivers that are opened one after another share it. The first creates it, and deletes it when it is closed.
type ScratchRoot struct {
	Path string // empty until the first driver is open
}

// WithScratchRoot returns a copy of ctx whose drivers share a new ScratchRoot.
func WithScratchRoot(ctx context.Context) context.Context {
	return context.WithValue(ctx, scratchRootKey{}, &ScratchRoot{})
}

// ScratchRootOf returns the ScratchRoot of ctx, or nil.
func ScratchRootOf(ctx context.Context) *ScratchRoot {
	root, _ := ctx.Value(scratchRootKey{}).(*ScratchRoot)
	return root
}
