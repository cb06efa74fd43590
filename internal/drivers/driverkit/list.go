package driverkit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/task"
)

// ErrIncomplete marks the error with which a listing ends that has yielded every entry that it could read.
var ErrIncomplete = errors.New("some names cannot be read, and were left out")

// Incomplete returns the error for a listing that has left out entries, the first of them because of err.
func Incomplete(err error) error { return fmt.Errorf("%w: %w", ErrIncomplete, err) }

// IsAboutOneEntry reports whether the result of reading an entry gives no reason to doubt that others can be read.
func IsAboutOneEntry(err error) bool {
	return err == nil || IsAny(err, driver.ErrDenied, driver.ErrInvalid)
}

// List implements driver.Inspector.List for a backend that lists names but reads records one by one. It reads 64
// concurrently, to hide the latency, and ends early only if the backend fails for all of those.
func List(ctx context.Context, names func() ([]string, error),
	inspect func(string) (driver.Record, error)) iter.Seq2[driver.Record, error] {
	return ListInBatches(ctx, names, func([]string) func(string) (driver.Record, error) { return inspect })
}

// ListInBatches is [List] for a backend that can read several records with one request. inspectBatch gets the names that
// are read concurrently, and returns the function that inspects each of them.
func ListInBatches(ctx context.Context, names func() ([]string, error),
	inspectBatch func([]string) func(string) (driver.Record, error)) iter.Seq2[driver.Record, error] {
	return list(ctx, names, inspectBatch, func(r driver.Record, err error) entry[driver.Record] {
		inUse := len(r.Holds) > 0 || r.Waiters > 0
		return entry[driver.Record]{value: r, absent: !inUse, err: err}
	})
}

// ListResults implements driver.ResultStore.ListResults for a backend that lists names but reads results one by one. It
// reads concurrently and ends early as [List] does. read returns driver.ErrNotHeld for a name without a result.
func ListResults(ctx context.Context, names func() ([]string, error),
	read func(string) (driver.Result, error)) iter.Seq2[driver.Result, error] {
	readBatch := func([]string) func(string) (driver.Result, error) { return read }
	return list(ctx, names, readBatch, func(r driver.Result, err error) entry[driver.Result] {
		if errors.Is(err, driver.ErrNotHeld) {
			return entry[driver.Result]{absent: true}
		}
		return entry[driver.Result]{value: r, err: err}
	})
}

// entry is what a listing has read for one name.
type entry[T any] struct {
	value  T
	absent bool // the name has nothing to list
	err    error
}

// list yields the values of the names, in their order. If some cannot be read, it ends with [ErrIncomplete].
func list[T any](ctx context.Context, names func() ([]string, error), readBatch func([]string) func(string) (T, error),
	entryOf func(T, error) entry[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		all, err := names()
		if err != nil {
			yield(none, err)
			return
		}
		callctx.ReportProgress(ctx)

		var unread error
		for some := range slices.Chunk(all, 64) {
			read, entries := readBatch(some), make([]entry[T], len(some))
			task.Each(some, len(some), func(i int, name string) {
				entries[i] = entryOf(read(name))
				if IsAboutOneEntry(entries[i].err) {
					callctx.ReportProgress(ctx)
				}
			})
			backendWorks := slices.ContainsFunc(entries, func(e entry[T]) bool { return IsAboutOneEntry(e.err) })
			if !backendWorks {
				yield(none, entries[0].err)
				return
			}

			for _, e := range entries {
				unread = cmp.Or(unread, e.err)
				if e.err != nil || e.absent {
					continue
				}
				if !yield(e.value, nil) {
					return
				}
			}
		}

		if unread != nil {
			yield(none, Incomplete(unread))
		}
	}
}
