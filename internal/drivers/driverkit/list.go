package driverkit

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/pawl-lock/pawl/driver"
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
func List(names func() ([]string, error), inspect func(string) (driver.Record, error)) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		all, err := names()
		if err != nil {
			yield(driver.Record{}, err)
			return
		}
		var unread error
		for some := range slices.Chunk(all, 64) {
			records, errs := make([]driver.Record, len(some)), make([]error, len(some))
			task.Each(some, len(some), func(i int, name string) { records[i], errs[i] = inspect(name) })
			if !slices.ContainsFunc(errs, IsAboutOneEntry) {
				yield(driver.Record{}, errs[0])
				return
			}
			for i, r := range records {
				unread = cmp.Or(unread, errs[i])
				inUse := errs[i] == nil && (len(r.Holds) > 0 || r.Waiters > 0)
				if inUse && !yield(r, nil) {
					return
				}
			}
		}
		if unread != nil {
			yield(driver.Record{}, Incomplete(unread))
		}
	}
}
