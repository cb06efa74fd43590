package exercise_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/doctor/exercise"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/broken"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// run exercises the drivers that open returns.
func run(ctx context.Context, open func() driver.Driver) exercise.Report {
	o := exercise.Options{Timeout: 10 * time.Second}
	for i := range o.Drivers {
		o.Drivers[i] = open()
		defer o.Drivers[i].Close()
	}
	return exercise.Run(ctx, o)
}

// newBackend returns a backend in memory, and a function that opens drivers whose requests pass through fault.
func newBackend(t *testing.T, fault testkit.Fault) (*memlock.Driver, func() driver.Driver) {
	backend := memlock.New()
	t.Cleanup(func() { backend.Close() })
	return backend, func() driver.Driver { return testkit.WithFault(backend.Share(), fault) }
}

func resultOf(t *testing.T, r exercise.Report, check string) exercise.Result {
	t.Helper()
	i := slices.IndexFunc(r.Results, func(r exercise.Result) bool { return r.Check == check })
	if i < 0 {
		t.Fatalf("no check %q in %v", check, r.Results)
	}
	return r.Results[i]
}

func wantResult(t *testing.T, r exercise.Report, check string, outcome exercise.Outcome, says string) {
	t.Helper()
	if got := resultOf(t, r, check); got.Outcome != outcome || !strings.Contains(got.Why, says) {
		t.Errorf("%s: got %v: %s; want %v: %s", check, got.Outcome, got.Why, outcome, says)
	}
}

func wantAtWorst(t *testing.T, r exercise.Report, worst exercise.Outcome) {
	t.Helper()
	for _, result := range r.Results {
		if result.Outcome > worst {
			t.Errorf("%s: %v: %s\n%s", result.Check, result.Outcome, result.Why, strings.Join(result.Log, "\n"))
		}
	}
}

// wantListed checks that the report lists every name that is still in use.
func wantListed(t *testing.T, backend *memlock.Driver, r exercise.Report) {
	t.Helper()
	for record, err := range backend.List(t.Context(), "") {
		listed := slices.ContainsFunc(r.Left, func(l exercise.Leftover) bool { return l.Name == record.Name })
		if err != nil || !listed && (len(record.Holds) > 0 || record.Waiters > 0) {
			t.Errorf("left and not listed: %+v, %v", record, err)
		}
	}
}

func TestSoundBackendPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		perSecond := map[int64]int{}
		var names []string
		backend, open := newBackend(t, func(ctx context.Context, c testkit.Call) error {
			mu.Lock()
			perSecond[time.Now().Unix()]++
			if c.Method == "Try" {
				names = append(names, c.Request.Name)
			}
			mu.Unlock()
			err := c.Send(ctx)
			if c.Method == "Try" && c.Grant.Token+int64(c.Grant.Span) > time.Now().Add(time.Millisecond).UnixMicro() {
				t.Errorf("tokens are ahead of the clock: %+v", *c.Grant)
			}
			return err
		})
		began := time.Now()
		r := run(t.Context(), func() driver.Driver { return noRaise{open(), t} })
		wantAtWorst(t, r, exercise.Passed)
		if took := time.Since(began); len(r.Results) != 9 || len(r.Left) > 0 || took > 25*time.Second {
			t.Errorf("%d checks took %v, and left %v", len(r.Results), took, r.Left)
		}
		wantListed(t, backend, r)
		for _, name := range names {
			if !strings.HasPrefix(name, r.Prefix) || !slices.Contains(r.Names, name) {
				t.Fatalf("the name %q is not reported, or lacks the prefix %q", name, r.Prefix)
			}
		}
		for _, n := range perSecond {
			if n > exercise.Rate+7*exercise.Clients { // The requests of a race wait for each other.
				t.Errorf("%d requests in a second", n)
			}
		}
	})
}

// noRaise fails the test if tokens are raised.
type noRaise struct {
	driver.Driver
	t *testing.T
}

func (d noRaise) Raise(context.Context, driver.Hold, int64) error {
	d.t.Error("tokens were raised")
	return nil
}

func TestBrokenDriversFail(t *testing.T) {
	const twoHolders = "granted while another client held it"
	for _, c := range []struct{ rule, fault, check, says string }{
		{"exclusion/one holder", "grants whatever", "contention", twoHolders},
		{"exclusion/one holder", "lets the process", "contention", twoHolders},
		{"exclusion/grabbers", "checks first", "race", "not atomic"},
		{"exclusion/trust ends first", "keeps holds for a little less", "expiry", "before the end of its TTL"},
		{"read-write/a writer excludes", "keeps writers", "contention", twoHolders + " (read lock)"},
		{"read-write/readers share", "takes a read lock", "contention", "free lock was refused"},
		{"semaphore/never more", "counts from 0", "contention", "(semaphore)"},
		{"semaphore/grabbers", "checks first", "race", "not atomic"},
		{"renewal/keeps a hold", "confirms without", "renewal", "although it was renewed"},
		{"renewal/does not revive what was released", "takes a free name", "random operations", "had been released"},
		{"waiting/a dead holder", "keeps holds for much longer", "expiry", "after its TTL had ended"},
		{"release/of an expired hold", "deletes the name", "expiry", "ended the hold of the next client"},
		{"once/a result is remembered", "remembers that it was done", "once", "wrong result"},
		{"once/a result is remembered", "takes a finished name", "once", "counted as running"},
		{"once/a result is forgotten", "remembers results for much longer", "once", "could not run again"},
		{"once/a result is forgotten", "forgets results", "once", "could run again"},
		{"once/no result", "takes every end", "contention", "already done"},
		{"tokens/rise over release", "takes the clock's seconds", "token order", "not larger"},
		{"tokens/rise over release", "counts in each process", "token order", "not larger"},
		{"tokens/rise between kinds", "has a counter for each kind", "token order", "not larger"},
		{"semaphore/tokens of one permit", "numbers the permits", "token order", "not larger"},
	} {
		t.Run(c.check+"/"+c.fault, func(t *testing.T) {
			r := runMutant(t, c.rule, c.fault)
			wantResult(t, r, c.check, exercise.Failed, c.says)
			if len(resultOf(t, r, c.check).Log) < 2 {
				t.Error("the failure has no log")
			}
		})
	}
}

func runMutant(t *testing.T, rule, fault string) (r exercise.Report) {
	mutants := broken.Mutants()
	i := slices.IndexFunc(mutants, func(m broken.Mutant) bool {
		return strings.HasPrefix(m.Rule, rule) && strings.HasPrefix(m.Fault, fault)
	})
	if i < 0 {
		t.Fatalf("no broken driver for %q that %s", rule, fault)
	}
	synctest.Test(t, func(t *testing.T) {
		h := mutants[i].Harness()
		r = run(t.Context(), func() driver.Driver { return h.Open(t) })
	})
	return r
}

func TestMissingNotificationIsAWarning(t *testing.T) {
	r := runMutant(t, "waiting/a release is told", "does not subscribe")
	wantResult(t, r, "notification", exercise.Warned, "not notified")
	wantAtWorst(t, r, exercise.Warned)
}

// Such a server is right as long as requests come one at a time.
func TestOnlyTheRaceExposesStepsThatAreNotAtomic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var backend *memlock.Driver
		backend, open := newBackend(t, func(ctx context.Context, c testkit.Call) error {
			if c.Method != "Try" || c.Request.Kind != driver.Exclusive || c.Request.Wait {
				return c.Send(ctx)
			}
			before, _ := backend.Inspect(ctx, c.Request.Name)
			time.Sleep(time.Microsecond)
			err := c.Send(ctx)
			if len(before.Holds) == 0 && before.Waiters == 0 && errors.Is(err, driver.ErrHeld) {
				*c.Grant = driver.Grant{Sent: driver.Now(), TTL: c.Request.TTL, Span: 1}
				return nil
			}
			return err
		})
		r := run(t.Context(), open)
		wantResult(t, r, "race", exercise.Failed, "not atomic (mutex)")
		r.Results = slices.DeleteFunc(r.Results, func(r exercise.Result) bool { return r.Check == "race" })
		wantAtWorst(t, r, exercise.Passed)
	})
}

// sqlError is an error of PostgreSQL.
type sqlError string

func (e sqlError) Error() string    { return "SQLSTATE " + string(e) }
func (e sqlError) SQLState() string { return string(e) }

func TestErrorsOfOneKind(t *testing.T) {
	for _, c := range []struct {
		err     error
		outcome exercise.Outcome
		says    string
	}{
		{errors.New("error in a script"), exercise.Failed, "always fails: error in a script (write lock)"},
		{driver.ErrDenied, exercise.Failed, "refused: access denied (write lock)"},
		{errors.Join(driver.ErrNotDone, sqlError("42601")), exercise.Failed, "always fails"},
		{errors.Join(driver.ErrNotDone, sqlError("53300")), exercise.Skipped, "53300 (write lock)"},
		{context.DeadlineExceeded, exercise.Skipped, "deadline exceeded (write lock)"},
		{errors.ErrUnsupported, exercise.Passed, "not supported: write lock"},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, open := newBackend(t, func(ctx context.Context, call testkit.Call) error {
				if call.Method == "Try" && call.Request.Kind == driver.Write {
					return c.err
				}
				return call.Send(ctx)
			})
			r := run(t.Context(), open)
			wantResult(t, r, "acquisition", c.outcome, c.says)
			wantAtWorst(t, r, c.outcome)
		})
	}
}

func TestMaximumTTLIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, open := newBackend(t, func(ctx context.Context, c testkit.Call) error {
			if c.Method == "Try" && c.Request.TTL > 5*time.Second {
				return driver.ErrInvalid
			}
			return c.Send(ctx)
		})
		wantAtWorst(t, run(t.Context(), open), exercise.Passed)
	})
}

// Requests and responses are delayed, and some requests fail after their delay with an error that does not say why.
func TestSlowBackendNeverFails(t *testing.T) {
	random := testkit.NewRandom(1)
	skipped := 0
	for _, longest := range []time.Duration{300 * time.Millisecond, 2 * time.Second, 8 * time.Second, 40 * time.Second} {
		for _, oneIn := range []int{2, 30} {
			t.Run(fmt.Sprint(longest, " for 1 in ", oneIn), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					delay := func() {
						if random.IntN(oneIn) == 0 {
							time.Sleep(random.Duration(longest)) // as in a paused process, whatever the context says
						}
					}
					backend, open := newBackend(t, func(ctx context.Context, c testkit.Call) error {
						began := time.Now()
						delay()
						err := c.Send(context.WithoutCancel(ctx))
						delay()
						if time.Since(began) > time.Second && random.IntN(4) == 0 {
							return errors.New("internal error")
						}
						return err
					})
					r := run(t.Context(), open)
					wantAtWorst(t, r, exercise.Skipped)
					wantListed(t, backend, r)
					if slices.ContainsFunc(r.Results, func(r exercise.Result) bool { return r.Outcome == exercise.Skipped }) {
						skipped++
					}
				})
			})
		}
	}
	if skipped == 0 {
		t.Error("no check was skipped")
	}
}

func TestInterruptionCleansUp(t *testing.T) {
	for requests := int32(1); requests < 600; requests += 59 {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var count atomic.Int32
			var interrupted time.Time
			backend, open := newBackend(t, func(ctx context.Context, c testkit.Call) error {
				err := c.Send(ctx)
				if count.Add(1) == requests {
					interrupted = time.Now()
					cancel()
					return context.Canceled // The request was applied.
				}
				return err
			})
			r := run(ctx, open)
			wantAtWorst(t, r, exercise.Skipped)
			wantResult(t, r, "random operations", exercise.Skipped, "canceled")
			wantListed(t, backend, r)
			if slices.ContainsFunc(r.Left, func(l exercise.Leftover) bool { return l.What != exercise.OnceResult }) {
				t.Errorf("after %d requests, left: %v", requests, r.Left)
			}
			if took := time.Since(interrupted); took > time.Second {
				t.Errorf("after %d requests, it went on for %v", requests, took)
			}
		})
	}
}

// silent is a driver whose backend does not respond to reads either, once it is down.
type silent struct {
	driver.Driver
	driver.Inspector
	down func() bool
}

func (d silent) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if d.down() {
		<-ctx.Done()
		return driver.Record{}, ctx.Err()
	}
	return d.Inspector.Inspect(ctx, name)
}

func TestOutageIsSkippedAndListsWhatIsLeft(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			down := func() bool { return time.Since(began) > 4*time.Second }
			backend, open := newBackend(t, func(ctx context.Context, c testkit.Call) error {
				if down() {
					task.Sleep(ctx, delay)
					return errors.New("broken")
				}
				return c.Send(ctx)
			})
			r := run(t.Context(), func() driver.Driver { return silent{open(), backend, down} })
			wantAtWorst(t, r, exercise.Skipped)
			wantResult(t, r, "renewal", exercise.Skipped, "broken")
			wantResult(t, r, "race", exercise.Skipped, "stopped responding")
			wantListed(t, backend, r)
			if took := time.Since(began); len(r.Left) == 0 || took > 45*time.Second {
				t.Errorf("it took %v, and left %v", took, r.Left)
			}
		})
	}
}
