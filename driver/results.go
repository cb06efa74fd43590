package driver

import (
	"context"
	"iter"
	"time"
)

// Result is what a finished Once has stored.
type Result struct {
	Name      string
	Value     []byte        // End.Value
	Remaining time.Duration // how long it stays stored
	Version   string        // for DeleteResult only: identifies this one stored result, as far as the stored form allows
}

// ResultStore is an optional interface that reads, deletes and writes the results of a Once without acquiring the name.
// In a layout without Once, every method fails with errors.ErrUnsupported.
type ResultStore interface {
	// Result returns the result that a Try of a Once would report for name. It changes nothing. It returns ErrNotHeld if
	// the name has no result: it is free, its Once is still running, or it is in use as another kind.
	Result(ctx context.Context, name string) (Result, error)

	// ListResults yields the results whose names begin with prefix, in no particular order. An entry that it cannot read
	// does not end it: it yields that error last.
	ListResults(ctx context.Context, prefix string) iter.Seq2[Result, error]

	// DeleteResult removes exactly r in one atomic step, so that the Once can run again. It needs only the Name and
	// Version of r, which any driver of the backend may have returned.
	//
	// It never removes a hold, or a newer result, even one of an equal value where the stored form can tell them apart.
	// Later tokens of the name still rise. It returns ErrNotHeld if r is gone, so it may be repeated.
	DeleteResult(ctx context.Context, r Result) error

	// PutResult stores value as the result of name for keep, which is positive, in one atomic step. If the stored result
	// is bytewise greater, it changes nothing and returns nil, so a repeated or late request is harmless. If the name has
	// a hold, it changes nothing and returns ErrHeld or ErrMismatch. What it writes is an ordinary result of a Once.
	//
	// It exists for the history of jobs: a few KiB of UTF-8 that begin with a counter of fixed width. A name is
	// rewritten for years, so a call leaves nothing behind of the result that it replaces.
	PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error
}
