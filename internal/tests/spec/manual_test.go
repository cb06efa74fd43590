package spec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// This file has the code of docs/guides/locks.md, docs/reference/locks.md and the plain Schedule of docs/guides/jobs.md,
// and checks what their comments claim. Each snippet is the body of a function.

type workFunc = func(context.Context) error

type snippet func(ctx context.Context, locks *pawl.Client, work workFunc) error

func manualMutex(ctx context.Context, locks *pawl.Client, work workFunc) error {
	return locks.Mutex("order:1001").Do(ctx, work) // one caller at a time, in all processes
}

func manualSkip(ctx context.Context, locks *pawl.Client, work workFunc) error {
	err := locks.Mutex("report").TryDo(ctx, work) // does not wait
	if errors.Is(err, pawl.ErrHeld) {
		return nil // another caller has the lock, and work has not run
	}
	return err
}

func manualWait(ctx context.Context, locks *pawl.Client, work workFunc) error {
	order := locks.With(pawl.Options{Wait: 2 * time.Second}).Mutex("order:1001")
	err := order.Do(ctx, work) // waits at most 2 s, but work may take longer
	if errors.Is(err, pawl.ErrHeld) {
		return fmt.Errorf("the order is busy: %w", err)
	}
	return err
}

func manualLease(ctx context.Context, locks *pawl.Client, work workFunc) error {
	lease, err := locks.Mutex("order:1001").Lock(ctx) // ctx bounds the wait, not the lease
	if err != nil {
		return err
	}
	defer lease.Unlock()
	return work(lease.Context(ctx))
}

func manualFair(ctx context.Context, locks *pawl.Client, work workFunc) error {
	return locks.FairMutex("deploy").Do(ctx, work) // runs after all callers that came earlier
}

func manualReader(ctx context.Context, locks *pawl.Client, work workFunc) error {
	return locks.RWMutex("prices").RLocker().Do(ctx, work) // runs beside other readers, but never beside a writer
}

func manualWriter(ctx context.Context, locks *pawl.Client, work workFunc) error {
	return locks.RWMutex("prices").Do(ctx, work) // runs alone
}

func manualSemaphore(ctx context.Context, locks *pawl.Client, work workFunc) error {
	return locks.Semaphore("exports", 5).Do(ctx, work) // at most five run at a time, in all processes
}

func manualWeight(ctx context.Context, locks *pawl.Client, work workFunc) error {
	return locks.Semaphore("exports", 5).Weight(3).Do(ctx, work) // waits for three permits, and leaves two to others
}

func manualAll(ctx context.Context, locks *pawl.Client, from, to string, work workFunc) error {
	accounts := pawl.All(locks.Mutex("account:"+from), locks.Mutex("account:"+to))
	return accounts.Do(ctx, work) // holds both, and cannot deadlock with a transfer in the other direction
}

func manualSegment(ctx context.Context, locks *pawl.Client, user string, work workFunc) error {
	carts := locks.Striped("carts", 16)
	return carts.Segment(carts.Of(user)).Do(ctx, work) // waits only for the users of the same segment
}

var errSoldOut = errors.New("sold out")

func manualAny(ctx context.Context, locks *pawl.Client, user string, sellFrom func(context.Context, int) (bool, error)) error {
	stock := locks.Striped("stock:1001", 8) // the stock is split into 8 rows
	sold, err := stock.Any(ctx, stock.Of(user), func(ctx context.Context, row int) (bool, error) {
		return sellFrom(ctx, row) // after false, Any tries another row
	})
	if err == nil && !sold {
		return errSoldOut // every row was empty
	}
	return err
}

func manualReentry(ctx context.Context, locks *pawl.Client, work workFunc) error {
	m := locks.Mutex("account:7")
	return m.Do(ctx, func(ctx context.Context) error {
		return m.Do(ctx, work) // does not wait
	})
}

func manualSchedule(ctx context.Context, locks *pawl.Client, report workFunc) error {
	hourly := locks.With(pawl.Options{MaxHold: 30 * time.Minute}).Schedule("report", time.Hour)
	err := hourly.Run(ctx, report) // blocks, and runs report once in each hour, on one node
	if ctx.Err() != nil {
		return nil // a normal shutdown
	}
	return err
}

// The values of startMinutes for a call whose work has not run.
const skipped, refused = -1, -2

// startMinutes calls each snippet in a process of its own, a second after the previous one. Each work takes a minute, which
// is two TTLs. It returns the minute in which each work has started.
func startMinutes(t *world, snippets []snippet) []int {
	began, minutes := time.Now(), slices.Repeat([]int{skipped}, len(snippets))
	var calls sync.WaitGroup
	for i, call := range snippets {
		locks, _ := t.process()
		calls.Go(func() {
			err := call(t.Context(), locks, func(ctx context.Context) error {
				minutes[i] = int(time.Since(began) / time.Minute)
				time.Sleep(time.Minute)
				return ctx.Err()
			})
			if errors.Is(err, pawl.ErrHeld) {
				minutes[i] = refused
			} else if err != nil {
				t.Errorf("call %d: %v", i, err)
			}
		})
		time.Sleep(time.Second)
	}
	calls.Wait()
	return minutes
}

func TestManualAdmitsTheCallersThatItSays(t *testing.T) {
	transfer := func(from, to string) snippet {
		return func(ctx context.Context, locks *pawl.Client, work workFunc) error {
			return manualAll(ctx, locks, from, to, work)
		}
	}
	cart := func(user string) snippet {
		return func(ctx context.Context, locks *pawl.Client, work workFunc) error {
			return manualSegment(ctx, locks, user, work)
		}
	}

	for name, c := range map[string]struct {
		calls []snippet
		want  []int
	}{
		"mutex":               {[]snippet{manualMutex, manualMutex}, []int{0, 1}},
		"skip":                {[]snippet{manualSkip, manualSkip}, []int{0, skipped}},
		"wait":                {[]snippet{manualWait, manualWait}, []int{0, refused}},
		"lease":               {[]snippet{manualLease, manualLease}, []int{0, 1}},
		"fair":                {slices.Repeat([]snippet{manualFair}, 5), []int{0, 1, 2, 3, 4}},
		"readers overlap":     {[]snippet{manualReader, manualReader, manualReader}, []int{0, 0, 0}},
		"writers do not":      {[]snippet{manualWriter, manualWriter}, []int{0, 1}},
		"a writer goes first": {[]snippet{manualReader, manualWriter, manualReader}, []int{0, 1, 2}},
		"semaphore":           {slices.Repeat([]snippet{manualSemaphore}, 6), []int{0, 0, 0, 0, 0, 1}},
		"a weight leaves two": {[]snippet{manualWeight, manualSemaphore, manualSemaphore, manualSemaphore}, []int{0, 0, 0, 1}},
		"a weight waits":      {[]snippet{manualWeight, manualWeight}, []int{0, 1}},
		"all holds both":      {[]snippet{transfer("a", "b"), transfer("a", "c"), transfer("d", "b"), transfer("e", "f")}, []int{0, 1, 1, 0}},
		"striped":             {[]snippet{cart("a"), cart("b"), cart("q")}, []int{0, 0, 1}}, // "a" and "q" share a segment.
		"re-entry":            {[]snippet{manualReentry, manualReentry}, []int{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				if got := startMinutes(t, c.calls); !slices.Equal(got, c.want) {
					t.Errorf("the work has started in the minutes %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestManualLimitsTheWait(t *testing.T) {
	inWorld(t, func(t *world) {
		holder, _ := t.process()
		defer t.must(holder.Mutex("order:1001")).Unlock()
		defer t.must(holder.Mutex("report")).Unlock()
		locks, _ := t.process()

		began := time.Now()
		want(t, "the error of a skipped call", manualSkip(t.Context(), locks, hangs), nil)
		want(t, "its wait", time.Since(began), time.Duration(0))

		wantIs(t, manualWait(t.Context(), locks, hangs), pawl.ErrHeld)
		want(t, "the limited wait", time.Since(began), 2*time.Second)
	})
}

func TestManualLeaseOutlastsTheContextOfLock(t *testing.T) {
	inWorld(t, func(t *world) {
		locks, _ := t.process()
		other, _ := t.process()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		err := manualLease(ctx, locks, func(context.Context) error {
			time.Sleep(time.Minute)
			return other.Mutex("order:1001").TryDo(t.Context(), nothing)
		})
		wantIs(t, err, pawl.ErrHeld)
	})
}

// Both transfers wait for their first account. Nested calls would get one each, and then wait for each other.
func TestManualTransfersDoNotDeadlock(t *testing.T) {
	inWorld(t, func(t *world) {
		holder, _ := t.process()
		leases := pawl.Leases{t.must(holder.Mutex("account:a")), t.must(holder.Mutex("account:b"))}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		var transfers sync.WaitGroup
		for from, to := range map[string]string{"a": "b", "b": "a"} {
			locks, _ := t.process()
			transfers.Go(func() { want(t, "the transfer from "+from, manualAll(ctx, locks, from, to, nothing), nil) })
		}
		synctest.Wait()
		leases.Unlock()
		transfers.Wait()
	})
}

// The rows are unequal, so most buyers begin at an empty one.
func TestManualSellsTheWholeStock(t *testing.T) {
	inWorld(t, func(t *world) {
		rows := [8]int{2: 7, 5: 3}
		var mu sync.Mutex
		sellFrom := func(_ context.Context, row int) (bool, error) {
			mu.Lock()
			left := rows[row]
			mu.Unlock()
			time.Sleep(time.Second) // Only the segment keeps the row from changing meanwhile.

			mu.Lock()
			defer mu.Unlock()
			rows[row] = max(left-1, 0)
			return left > 0, nil
		}

		errs := make([]error, 15)
		var buyers sync.WaitGroup
		for i := range errs {
			locks, _ := t.process()
			buyers.Go(func() { errs[i] = manualAny(t.Context(), locks, fmt.Sprint("buyer", i), sellFrom) })
		}
		buyers.Wait()

		results := map[error]int{}
		for _, err := range errs {
			results[err]++
		}
		wantSafe(t, "sold", results[nil], 10)
		want(t, "sold out", results[errSoldOut], 5)
	})
}

// Three nodes run from 00:20 to 03:20. The run of 01:00 hangs until MaxHold cancels it.
func TestManualScheduleRunsOnceInEachHour(t *testing.T) {
	inWorld(t, func(t *world) {
		time.Sleep(20 * time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
		defer cancel()

		var mu sync.Mutex
		var starts []string
		report := func(ctx context.Context) error {
			start := time.Now().UTC().Format("15:04")
			mu.Lock()
			starts = append(starts, start)
			mu.Unlock()

			if start == "01:00" {
				return hangs(ctx)
			}
			return nil
		}

		var nodes sync.WaitGroup
		for range 3 {
			locks, _ := t.process()
			nodes.Go(func() { want(t, "the error at a shutdown", manualSchedule(ctx, locks, report), nil) })
		}
		nodes.Wait()

		wantSafe(t, "the runs", fmt.Sprint(starts), "[00:20 01:00 02:00 03:00]")
	})
}

func TestManualScheduleReturnsAFailure(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		backend.Break(pawl.ErrDenied)
		wantIs(t, manualSchedule(t.Context(), locks, nothing), pawl.ErrDenied)
	})
}
