package records_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/task"
)

// crowd starts n holders, each after an interval, and keeps them for a while after the last. It returns how many
// acquired the lock, and how many of those lost it.
func crowd(t *testing.T, n int, interval, hold time.Duration, lock func(context.Context) (*pawl.Lease, error)) (got, lost int64) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n)*interval+hold)
	defer cancel()
	var acquired, ended atomic.Int64
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			l, err := lock(ctx)
			if err != nil {
				return
			}
			acquired.Add(1)
			select {
			case <-l.Done():
				ended.Add(1)
			case <-ctx.Done():
			}
		})
		time.Sleep(interval)
	}
	<-ctx.Done()
	wg.Wait()
	return acquired.Load(), ended.Load()
}

// A write takes 400 ms, for which the documented limit is 20 holders.
func TestHoldersOfOneRecordKeepTheirPermits(t *testing.T) {
	const holders, roundTrip = 20, 160 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s := distant(newMemory(), roundTrip)
		got, lost := crowd(t, holders, 25*roundTrip, 90*time.Second, func(ctx context.Context) (*pawl.Lease, error) {
			return process(t, s, records.Options{}).Semaphore("x", holders).Lock(ctx)
		})
		if got != holders || lost > 0 {
			t.Errorf("%d of %d processes acquired a permit, and %d lost it", got, holders, lost)
		}
	})
}

// Beyond that limit, renewals can come too late. A holder must then lose its permit before a waiter gets it.
func TestTooManyHoldersOfOneRecordStillExclude(t *testing.T) {
	const permits, processes, roundTrip = 30, 35, 160 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s := distant(newMemory(), roundTrip)
		var mu sync.Mutex
		var valid []*pawl.Lease
		got, _ := crowd(t, processes, 25*roundTrip, 90*time.Second, func(ctx context.Context) (*pawl.Lease, error) {
			l, err := process(t, s, records.Options{}).Semaphore("x", permits).Lock(ctx)
			if err != nil {
				return nil, err
			}
			mu.Lock()
			defer mu.Unlock()
			valid = slices.DeleteFunc(append(valid, l), func(l *pawl.Lease) bool { return l.Err() != nil })
			if len(valid) > permits {
				t.Errorf("VIOLATION: %d processes hold the %d permits", len(valid), permits)
			}
			return l, nil
		})
		if got <= 20 {
			t.Errorf("only %d processes acquired a permit, which does not exceed the limit", got)
		}
	})
}

func TestHoldersOfOneProcessKeepTheirPermits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := process(t, distant(newMemory(), 40*time.Millisecond), records.Options{}).With(pawl.Options{TTL: 10 * time.Second})
		if got, lost := crowd(t, 120, 0, 40*time.Second, c.Semaphore("x", 120).Lock); got != 120 || lost > 0 {
			t.Errorf("%d of 120 callers acquired a permit, and %d lost it", got, lost)
		}
	})
}

func TestRenewalOvertakesRequestsOfItsProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := process(t, distant(newMemory(), 40*time.Millisecond), records.Options{})
		l := must(c.Mutex("x").Lock(t.Context()))
		defer l.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		for range 150 {
			wg.Go(func() {
				for ctx.Err() == nil {
					c.Inspect(ctx, "x")
				}
			})
		}
		wg.Wait()
		if err := l.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestSilentServer(t *testing.T) {
	eachStore(t, func(t *testing.T, watch bool) {
		synctest.Test(t, func(t *testing.T) {
			var silent atomic.Bool
			s := &server{memory: newMemory(), intercept: func(ctx context.Context, verb string, send func() error) error {
				if silent.Load() && verb != "get" { // Reads work, so that each attempt leaves a write to clean up.
					<-ctx.Done()
					return ctx.Err()
				}
				return send()
			}}
			c, d := open(t, storeOf(s, watch), records.Options{})
			held := must(c.With(pawl.Options{TTL: time.Hour}).Mutex("held").Lock(t.Context()))
			silent.Store(true)
			within := func(limit time.Duration, what string, f func()) {
				began := time.Now()
				f()
				if took := time.Since(began); took > limit {
					t.Errorf("%s took %v", what, took)
				}
			}
			before := runtime.NumGoroutine()
			var wg sync.WaitGroup
			for i := range 600 {
				wg.Go(func() { within(2*time.Second, "TryLock", func() { c.Mutex(fmt.Sprint(i % 200)).TryLock(t.Context()) }) })
				wg.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					within(time.Second, "Lock", func() { c.FairMutex("fair").Lock(ctx) })
				})
				time.Sleep(100 * time.Millisecond)
			}
			wg.Wait()
			if added := runtime.NumGoroutine() - before; added > 140 { // The client runs up to 128 cleanups.
				t.Errorf("1,200 calls have left %d goroutines", added)
			}
			within(3100*time.Millisecond, "Unlock", func() { held.Unlock() })
			within(10*time.Second, "Close", func() { c.Close() })
			within(time.Second, "the driver's Close", func() { d.Close() })
		})
	})
}

// The server becomes silent just before a renewal. Its successor serves the requests that are sent 12 s later.
func TestSilentServerWithASuccessorCostsNoLease(t *testing.T) {
	for delay := time.Duration(0); delay < 12*time.Second; delay += 1500 * time.Millisecond {
		scenario(t, delay.String(), func(t *testing.T, m *memory) {
			failure := time.Now().Add(pawl.DefaultTTL / 4)
			s := &server{memory: m, intercept: func(ctx context.Context, _ string, send func() error) error {
				if since := time.Since(failure); since >= 0 && since < 12*time.Second {
					<-ctx.Done()
					return ctx.Err()
				}
				return send()
			}}
			permits := process(t, s, records.Options{}).Semaphore("x", 5)
			held := must(permits.Lock(t.Context()))
			time.Sleep(time.Until(failure) + delay)
			go permits.Do(t.Context(), noWork) // Its request for the same record never gets a response.
			time.Sleep(2 * pawl.DefaultTTL)
			check(t, held.Unlock())
		})
	}
}

func TestOneOfSimultaneousTriesWins(t *testing.T) {
	for name, conflictTakes := range map[string]time.Duration{"prompt conflicts": 0, "late conflicts": 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := distant(newMemory(), 40*time.Millisecond)
			next := s.intercept
			s.intercept = func(ctx context.Context, verb string, send func() error) error {
				err := next(ctx, verb, send)
				if errors.Is(err, records.ErrConflict) && !task.Sleep(ctx, conflictTakes) {
					return ctx.Err()
				}
				return err
			}
			var clients []*pawl.Client
			for range 10 {
				clients = append(clients, process(t, s, records.Options{}))
			}
			for round := range 6 { // A name is new, and then used.
				won := make(chan *pawl.Lease, len(clients))
				var wg sync.WaitGroup
				for _, c := range clients {
					wg.Go(func() {
						if l, err := c.Mutex(fmt.Sprint(round / 2)).TryLock(t.Context()); err == nil {
							won <- l
						} else if !errors.Is(err, pawl.ErrHeld) {
							t.Errorf("%s: %v", name, err)
						}
					})
				}
				wg.Wait()
				if len(won) != 1 {
					t.Fatalf("VIOLATION: %s: %d winners", name, len(won))
				}
				(<-won).Unlock()
			}
		})
	}
}

// Five holders have not renewed for most of their TTL. That is a backlog only if some of them live.
func TestAcquisitionYieldsToLateRenewals(t *testing.T) {
	const ttl = 30 * time.Second
	for _, alive := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, ctx := distant(newMemory(), 40*time.Millisecond), t.Context()
			d := newDriver(t, s)
			var holds []driver.Hold
			for i := range 6 {
				h := driver.Hold{Kind: driver.Permits, Name: "x", ID: fmt.Sprint("a:", i), Permits: 1, TTL: ttl}
				must(must(d.Enter(ctx, driver.Request{Hold: h, Limit: 10, Notify: func(driver.Signal) {}})).Try(ctx, 1))
				holds = append(holds, h)
			}
			time.Sleep(ttl * 3 / 4)
			d.Renew(ctx, holds[5:]) // The record now says how little time the others have left.
			var renewed atomic.Bool
			if alive {
				time.AfterFunc(50*time.Millisecond, func() { d.Renew(ctx, holds[:1]) })
				time.AfterFunc(2*time.Second, func() { renewed.Store(errors.Join(d.Renew(ctx, holds)...) == nil) })
			}
			began := time.Now()
			must(process(t, s, records.Options{}).Semaphore("x", 10).Lock(ctx)).Unlock()
			if took := time.Since(began); alive && !renewed.Load() || !alive && took > time.Second {
				t.Errorf("beside live holders: %v; a permit was granted after %v", alive, took)
			}
		})
	}
}

// The server checks the condition at the end of a write, as a nearby one does. A process that keeps writing needs no
// read, and so wins every conflict with one that has to read first.
func TestBusyProcessesLeaveTimeForARenewal(t *testing.T) {
	const read, write = 30 * time.Millisecond, 200 * time.Millisecond
	for _, processes := range []int{1, 4} {
		eachStore(t, func(t *testing.T, watch bool) {
			synctest.Test(t, func(t *testing.T) {
				s := &server{memory: newMemory(), intercept: func(ctx context.Context, verb string, send func() error) error {
					took := read
					if verb == "put" {
						took = write
					}
					if !task.Sleep(ctx, took+task.Jitter(took/10)) {
						return ctx.Err()
					}
					return send()
				}}
				semaphore := func() *pawl.Semaphore {
					c, _ := open(t, storeOf(s, watch), records.Options{})
					return c.Semaphore("x", 100)
				}
				l := must(semaphore().Lock(t.Context()))
				defer l.Unlock()
				ctx, cancel := context.WithTimeout(t.Context(), 2*pawl.DefaultTTL)
				defer cancel()
				var wg sync.WaitGroup
				for range processes {
					busy := semaphore()
					for range 4 {
						wg.Go(func() {
							for ctx.Err() == nil {
								busy.Do(ctx, func(context.Context) error { time.Sleep(300 * time.Millisecond); return nil })
							}
						})
					}
				}
				wg.Wait()
				if err := l.Err(); err != nil {
					t.Errorf("beside %d busy processes: %v", processes, err)
				}
			})
		})
	}
}

// Another process changes the record between each read and write, for longer than a TTL. The backend responds.
func TestRunOfConflictsIsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const conflictsFor = 10 * time.Second
		s := distant(newMemory(), 20*time.Millisecond)
		send, began := s.intercept, time.Now()
		s.intercept = func(ctx context.Context, verb string, apply func() error) error {
			if verb == "put" && time.Since(began) < conflictsFor {
				apply = func() error { return records.ErrConflict }
			}
			return send(ctx, verb, apply)
		}
		c := process(t, s, records.Options{}).With(pawl.Options{TTL: 3 * time.Second})
		l, err := c.FairMutex("x").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Unlock()
		if late := time.Since(began) - conflictsFor; late > 2*time.Second {
			t.Errorf("the lock was acquired %v after the last conflict", late)
		}
	})
}

// steady returns a server whose requests always take the same time, and are applied at the end of it.
func steady(m *memory, read, write time.Duration) *server {
	return &server{memory: m, intercept: func(ctx context.Context, verb string, send func() error) error {
		took := read
		if verb == "put" {
			took = write
		}
		if !task.Sleep(ctx, took) {
			return ctx.Err()
		}
		return send()
	}}
}

// acquirePermit acquires a permit of the name x, with the default TTL and without renewals.
func acquirePermit(t *testing.T, d *records.Driver, id string) []driver.Hold {
	h := driver.Hold{Kind: driver.Permits, Name: "x", ID: id, Permits: 1, TTL: pawl.DefaultTTL}
	p := must(d.Enter(t.Context(), driver.Request{Hold: h, Limit: 10, Notify: func(driver.Signal) {}}))
	must(p.Try(t.Context(), 1))
	return []driver.Hold{h}
}

// One process stands for many holders whose renewals follow each other without a gap.
func TestRenewalsYieldToOneLateHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := steady(newMemory(), 50*time.Millisecond, 200*time.Millisecond)
		late, busy := newDriver(t, s), newDriver(t, s)
		lateHold, busyHold := acquirePermit(t, late, "late:1"), acquirePermit(t, busy, "busy:1")
		ctx, cancel := context.WithTimeout(t.Context(), pawl.DefaultTTL*5/6)
		defer cancel()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			for ctx.Err() == nil {
				busy.Renew(ctx, busyHold)
			}
		})
		time.Sleep(pawl.DefaultTTL / 3)
		if err := late.Renew(ctx, lateHold)[0]; err != nil {
			t.Errorf("the renewal lost every conflict: %v", err)
		}
	})
}

// The record would show a whole TTL for a hold whose holder does not know that, so nobody would yield to it.
func TestContendedRenewalSendsNoWriteThatItCannotAwait(t *testing.T) {
	for timeout := 2 * time.Second; timeout < 3*time.Second; timeout += 110 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			s := steady(newMemory(), 50*time.Millisecond, 300*time.Millisecond)
			d := newDriver(t, s)
			hold := acquirePermit(t, d, "a:1")
			time.Sleep(pawl.DefaultTTL * 2 / 3)
			send := s.intercept
			s.intercept = func(ctx context.Context, verb string, apply func() error) error {
				if verb == "put" {
					apply = func() error { return records.ErrConflict }
				}
				return send(ctx, verb, apply)
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if err := d.Renew(ctx, hold)[0]; !errors.Is(err, driver.ErrNotDone) {
				t.Errorf("with %v: %v", timeout, err)
			}
		})
	}
}

// The pause that finds out whether the others live takes most of the time of a renewal, if that is short.
func TestRenewalBesideDeadHoldersUsesAllOfItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := steady(newMemory(), 40*time.Millisecond, 100*time.Millisecond)
		dead, d := newDriver(t, s), newDriver(t, s)
		for i := range 3 {
			acquirePermit(t, dead, fmt.Sprint("dead:", i))
		}
		hold := acquirePermit(t, d, "a:1")
		time.Sleep(pawl.DefaultTTL * 2 / 3)
		ctx, cancel := context.WithTimeout(t.Context(), 550*time.Millisecond)
		defer cancel()
		if err := d.Renew(ctx, hold)[0]; err != nil {
			t.Error(err)
		}
	})
}

// Waiters that join can win many conflicts in a row. A backoff after those would leave the lock unused.
func TestHandoverDoesNotBackOff(t *testing.T) {
	const roundTrip, conflicts = 20 * time.Millisecond, 8
	for _, loser := range []string{"holder", "waiter"} {
		t.Run(loser, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory()
				var toLose atomic.Int64
				process := func(role string) pawl.Locker {
					s := steady(m, roundTrip, roundTrip)
					delay := s.intercept
					s.intercept = func(ctx context.Context, verb string, send func() error) error {
						if role == loser && verb == "put" && toLose.Add(-1) >= 0 {
							send = func() error { return records.ErrConflict }
						}
						return delay(ctx, verb, send)
					}
					c, _ := open(t, storeOf(s, true), records.Options{})
					return c.FairMutex("x")
				}
				held := must(process("holder").Lock(t.Context()))
				release := time.Now().Add(time.Second)
				time.AfterFunc(time.Until(release), func() {
					toLose.Store(conflicts)
					held.Unlock()
				})
				defer must(process("waiter").Lock(t.Context())).Unlock()
				if took := time.Since(release) / roundTrip; took < 2*conflicts || took > 3*conflicts {
					t.Errorf("the handover took %d round trips, want two to three for each of %d conflicts", took, conflicts)
				}
			})
		})
	}
}

// The requests of one process for a name are sent one at a time. Those of a handover must not wait for all the others.
func TestHandoverGoesBeforeLocalWaitersJoin(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	eachStore(t, func(t *testing.T, watch bool) {
		synctest.Test(t, func(t *testing.T) {
			c, _ := open(t, storeOf(steady(newMemory(), roundTrip, roundTrip), watch), records.Options{Poll: 10 * roundTrip})
			lock := c.FairMutex("x")
			held := must(lock.Lock(t.Context()))
			go lock.Do(t.Context(), noWork) // So the next waiter is not first when it polls.
			time.Sleep(5 * roundTrip)
			time.AfterFunc(5*roundTrip, func() {
				for range 80 {
					go lock.Do(t.Context(), noWork)
				}
			})
			release := time.Now().Add(20 * roundTrip)
			time.AfterFunc(time.Until(release), func() { held.Unlock() })
			defer must(lock.Lock(t.Context())).Unlock()
			if took := time.Since(release) / roundTrip; took > 40 {
				t.Errorf("two handovers took %d round trips, want at most 40", took)
			}
		})
	})
}
