package spec

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

func TestThreeNodesRunEachTickOnce(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, _ *pawl.Client) {
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Hour+time.Minute)
		defer stop()
		var runs atomic.Int32
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				locks := pawl.New(backend.Share())
				defer locks.Close()
				err := locks.Schedule("report", time.Hour).Run(ctx, func(context.Context) error {
					runs.Add(1)
					time.Sleep(time.Minute)
					return nil
				})
				wantIs(t, err, context.DeadlineExceeded)
			})
		}
		wg.Wait()
		wantSafe(t, "runs", runs.Load(), int32(6))
		time.Sleep(time.Hour)
	})
}

// Three nodes with skewed starts, a job each minute, one node cut off in the middle of a run: every tick is run to its
// end exactly once, by another node if need be.
func TestTickOfADisconnectedNodeIsRunByAnother(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, _ *pawl.Client) {
		runs := map[string]int{}
		var mu sync.Mutex
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute+30*time.Second)
		defer stop()
		victim := &cut{Driver: backend.Share()}
		var wg sync.WaitGroup
		for i, d := range []driver.Driver{victim, backend.Share(), backend.Share()} {
			node := pawl.New(d)
			wg.Go(func() {
				defer node.Close()
				time.Sleep(time.Duration(i) * 700 * time.Millisecond)
				node.Schedule("job", time.Minute).With(pawl.ScheduleOptions{Jitter: time.Second}).Run(ctx,
					func(ctx context.Context) error {
						if i == 0 && time.Now().Minute() >= 3 {
							victim.down.Store(true) // from here on it never renews, and none of its runs ends in time
							<-ctx.Done()
							return ctx.Err()
						}
						mu.Lock()
						defer mu.Unlock()
						runs[time.Now().Truncate(time.Minute).Format("04")]++
						return nil
					})
			})
		}
		wg.Wait()
		mu.Lock()
		defer mu.Unlock()
		total := 0
		for _, n := range runs {
			total += n
		}
		wantSafe(t, "runs of eleven ticks", total, 11)
	})
}

// quarters is a plan like those of cron libraries.
type quarters struct{}

func (quarters) Next(t time.Time) time.Time {
	return t.Truncate(15 * time.Minute).Add(15 * time.Minute)
}

func TestScheduleOnFollowsItsPlan(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		ctx, stop := context.WithTimeout(t.Context(), time.Hour+time.Minute)
		defer stop()
		var ran []string
		failed := 0
		watched := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
			if e.Op == pawl.JobFailed {
				failed++
			}
		}})
		err := watched.ScheduleOn("q", quarters{}).Run(ctx, func(ctx context.Context) error {
			ran = append(ran, time.Now().UTC().Format("15:04"))
			want(t, "tick", pawl.Tick(ctx), time.Now())
			return errors.New("no luck")
		})
		want(t, "no tick outside of a run", pawl.Tick(t.Context()), time.Time{})
		wantIs(t, err, context.DeadlineExceeded)
		want(t, "ran at", strings.Join(ran, " "), "00:15 00:30 00:45 01:00")
		synctest.Wait()
		want(t, "failures told", failed, 4)
		wantIs(t, locks.Schedule("bad", 0).Run(t.Context(), func(context.Context) error { return nil }), pawl.ErrInvalid)
		time.Sleep(2 * time.Hour)
	})
}

// A cause that matches ErrHeld does not show that an earlier run is under way.
func TestCancelledNodeDoesNotSkipItsTick(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, other *pawl.Client) {
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		locks := pawl.New(testkit.WithFault(backend.Share(), func(call context.Context, c testkit.Call) error {
			if c.Method == "Try" && c.Request.Name == "job" {
				cancel(pawl.ErrHeld)
			}
			return c.Send(call)
		}))
		defer locks.Close()
		tick := time.Now().Add(time.Hour)
		err := locks.Schedule("job", time.Hour).With(pawl.ScheduleOptions{SkipMissed: true}).Run(ctx, nothing)
		wantIs(t, err, pawl.ErrHeld)
		time.Sleep(time.Second)
		turn, err := other.Schedule("job", time.Hour).Try(t.Context(), tick)
		if err != nil {
			t.Fatalf("VIOLATION: a tick that nobody ran is recorded: %v", err)
		}
		turn.End(false)
	})
}

// A node stops while it acquires the job's mutex. The next one must not take what is left of that request for a run.
func TestStoppingNodeFreesTheMutexBeforeItsTick(t *testing.T) {
	test := func(t *testing.T, backend *memlock.Driver, closes, responds bool) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var stopping *pawl.Client
		stopping = pawl.New(testkit.WithFault(backend.Share(), func(call context.Context, c testkit.Call) error {
			if c.Method != "Try" {
				time.Sleep(50 * time.Millisecond)
			}
			if c.Method == "Leave" || c.Method == "Release" && c.Hold.Name == "job" {
				time.Sleep(100 * time.Millisecond)
			}
			err := c.Send(call)
			if c.Method != "Try" || c.Request.Name != "job" {
				return err
			}
			if closes {
				go stopping.Close()
			} else {
				cancel()
			}
			synctest.Wait()
			if responds {
				return err
			}
			return errors.New("the response is lost")
		}))
		defer stopping.Close()
		options := pawl.ScheduleOptions{SkipMissed: true}
		go stopping.Schedule("job", time.Hour).With(options).Run(ctx, nothing)

		// The second node arrives just after the tick is free, so it has not waited for it.
		late := pawl.New(testkit.WithFault(backend.Share(), func(call context.Context, c testkit.Call) error {
			for c.Method == "Try" && c.Request.Kind == driver.Once {
				time.Sleep(time.Millisecond)
				if r, _ := backend.Inspect(call, c.Request.Name); len(r.Holds) == 0 {
					break
				}
			}
			return c.Send(call)
		}))
		defer late.Close()
		standby, stop := context.WithTimeout(t.Context(), 90*time.Minute)
		defer stop()
		runs := 0
		late.Schedule("job", time.Hour).With(options).Run(standby, func(context.Context) error { runs++; return nil })
		wantSafe(t, "runs", runs, 1)
	}
	for _, closes := range []bool{false, true} {
		for _, responds := range []bool{false, true} {
			t.Run(fmt.Sprintf("closes=%v,responds=%v", closes, responds), func(t *testing.T) {
				bubble(t, func(t *testing.T, backend *memlock.Driver, _ *pawl.Client) { test(t, backend, closes, responds) })
			})
		}
	}
}

// The context ends at the instant of a tick, so that about one run in two hundred gets the mutex just too late.
func TestStoppingNodeFreesAMutexThatCameTooLate(t *testing.T) {
	for range 2000 {
		bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			wantIs(t, locks.Schedule("job", time.Hour).Run(ctx, nothing), context.DeadlineExceeded)
			wantIs(t, locks.Mutex("job").TryDo(t.Context(), nothing), nil)
		})
	}
}

// The wait for that cleanup is bounded, so a backend that does not confirm it keeps neither the caller nor the tick.
func TestStoppingNodeFreesItsTickWithoutTheCleanup(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, other *pawl.Client) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		locks := pawl.New(testkit.WithFault(backend.Share(), func(call context.Context, c testkit.Call) error {
			if c.Request.Name != "job" {
				return c.Send(call)
			}
			cancel()
			<-call.Done()
			return call.Err()
		}))
		defer locks.Close()
		tick := time.Now()
		_, err := locks.Schedule("job", time.Hour).Try(ctx, tick)
		wantIs(t, err, context.Canceled)
		want(t, "duration of Try", time.Since(tick), time.Second)
		turn, err := other.Schedule("job", time.Hour).Try(t.Context(), tick)
		if err != nil {
			t.Fatalf("the next node does not get the tick: %v", err)
		}
		turn.End(false)
	})
}

func TestTickThatIsLostDuringTryIsUnavailable(t *testing.T) {
	inWorld(t, func(t *world) {
		c, wire := t.process(pawl.Options{TTL: time.Second})
		wire.all("Renew", fault{Never: true})
		wire.next("Try", fault{After: 500 * time.Millisecond}, fault{After: 800 * time.Millisecond})
		_, err := c.Schedule("x", time.Hour).Try(t.Context(), time.Now())
		wantIs(t, err, pawl.ErrUnavailable)
		want(t, "it matches ErrLost", errors.Is(err, pawl.ErrLost), false)
	})
}
