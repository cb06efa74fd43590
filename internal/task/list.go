package task

import (
	"iter"
	"slices"
	"sync"

	"github.com/pawl-lock/pawl/driver"
)

// List is that of a driver.Inspector whose store tells the names first, and their records one by one. It inspects some
// at once, since the store may be far.
func List(names func() ([]string, error), inspect func(string) (driver.Record, error)) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		all, err := names()
		if err != nil {
			yield(driver.Record{}, err)
			return
		}
		for some := range slices.Chunk(all, 64) {
			records, errs := make([]driver.Record, len(some)), make([]error, len(some))
			var wg sync.WaitGroup
			for i, name := range some {
				wg.Go(func() { records[i], errs[i] = inspect(name) })
			}
			wg.Wait()
			for i, r := range records {
				if (errs[i] != nil || len(r.Holds) > 0 || r.Waiters > 0) && !yield(r, errs[i]) || errs[i] != nil {
					return
				}
			}
		}
	}
}
