package driverkit

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// ListResults implements driver.ResultStore.ListResults for a backend that lists names but reads results one by one. It
// reads concurrently and ends early as [List] does. read returns driver.ErrNotHeld for a name without a result.
func ListResults(names func() ([]string, error), read func(string) (driver.Result, error)) iter.Seq2[driver.Result, error] {
	answered := func(err error) bool { return IsAboutOneEntry(err) || errors.Is(err, driver.ErrNotHeld) }
	return func(yield func(driver.Result, error) bool) {
		all, err := names()
		if err != nil {
			yield(driver.Result{}, err)
			return
		}
		var unread error
		for some := range slices.Chunk(all, 64) {
			results, errs := make([]driver.Result, len(some)), make([]error, len(some))
			task.Each(some, len(some), func(i int, name string) { results[i], errs[i] = read(name) })
			if !slices.ContainsFunc(errs, answered) {
				yield(driver.Result{}, errs[0])
				return
			}
			for i, r := range results {
				switch {
				case errors.Is(errs[i], driver.ErrNotHeld):
				case errs[i] != nil:
					unread = cmp.Or(unread, errs[i])
				case !yield(r, nil):
					return
				}
			}
		}
		if unread != nil {
			yield(driver.Result{}, Incomplete(unread))
		}
	}
}

// NewResultID returns a hold's ID for a result that is stored without a hold.
func NewResultID() string {
	var b [16]byte
	rand.Read(b[:])
	return fmt.Sprintf("%x-%x-%x-%x-%x:1", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// CheckPut returns [driver.ErrInvalid] if the arguments of [driver.ResultStore.PutResult] are invalid on every backend.
func CheckPut(name string, keep time.Duration) error {
	if keep <= 0 {
		return fmt.Errorf("%w: a result must be kept for a positive time, not %v", driver.ErrInvalid, keep)
	}
	return driver.CheckName(name)
}
