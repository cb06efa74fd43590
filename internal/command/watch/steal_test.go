package watch

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

func TestForceReleaseOfAJobStartsItsTakeover(t *testing.T) {
	for name, failures := range map[string]int32{"run": 0, "retry": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				backend := memlock.New()
				operator := pawl.New(backend)
				defer operator.Close()
				ctx, stop := context.WithCancel(t.Context())
				var nodes sync.WaitGroup
				defer nodes.Wait()
				defer stop()

				var calls atomic.Int32
				for range 2 {
					nodes.Go(func() {
						d := backend.Share()
						locks := pawl.New(d).With(pawl.Options{TTL: time.Hour, Logger: slog.New(slog.DiscardHandler)})
						defer locks.Close()
						job := locks.Schedule("job", 24*time.Hour).With(pawl.ScheduleOptions{Retries: 1})
						job.Run(ctx, func(context.Context) error {
							switch call := calls.Add(1); {
							case call <= failures:
								return errors.New("no paper")
							case call == failures+1:
								d.Break(errors.New("killed"))
								<-ctx.Done()
							}
							return nil
						})
					})
				}

				time.Sleep(time.Minute)
				info, err := operator.Inspect(ctx, "job")
				if err != nil || len(info.Holders) != 1 {
					t.Fatal(info, err)
				}
				if warning, err := Steal(ctx, operator, "job", info.Holders[0]); warning != "" || err != nil {
					t.Fatal(warning, err)
				}
				time.Sleep(30 * time.Second)
				if job, err := operator.Job(ctx, "job"); err != nil || job.LastSuccess == nil {
					t.Errorf("no node has taken the run over: %+v, %v", job.Last, err)
				}
			})
		})
	}
}

// silentResults never responds to a read of a result, like a cluster that has a job's history on a frozen shard.
type silentResults struct{ *memlock.Driver }

func (silentResults) Result(ctx context.Context, _ string) (driver.Result, error) {
	<-ctx.Done()
	return driver.Result{}, ctx.Err()
}

func TestForceReleaseNeedsNoJobHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		holder, operator := pawl.New(backend), pawl.New(silentResults{backend.Share()})
		defer holder.Close()
		defer operator.Close()
		if _, err := holder.Mutex("orders").Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		info, err := holder.Inspect(t.Context(), "orders")
		if err != nil || len(info.Holders) != 1 {
			t.Fatal(info, err)
		}

		ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
		defer stop()
		if _, err := Steal(ctx, operator, "orders", info.Holders[0]); err != nil {
			t.Error(err)
		}
		if info, err := holder.Inspect(t.Context(), "orders"); err != nil || len(info.Holders) > 0 {
			t.Errorf("the lock is still held: %+v, %v", info.Holders, err)
		}
	})
}

// failingStep fails one kind of request that Steal sends for the tick of a job.
type failingStep struct {
	*memlock.Driver
	step string
}

var errReset = errors.New("connection reset")

func (d failingStep) Result(ctx context.Context, name string) (driver.Result, error) {
	switch d.step {
	case "history":
		return driver.Result{}, errReset
	case "backend without histories":
		return driver.Result{}, errors.ErrUnsupported
	}
	return d.Driver.Result(ctx, name)
}

func (d failingStep) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if d.step == "read of the tick" && name != "job" {
		return driver.Record{}, errReset
	}
	return d.Driver.Inspect(ctx, name)
}

func (d failingStep) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if d.step == "release of the tick" && h.Name != "job" {
		return errReset
	}
	return d.Driver.Release(ctx, h, end)
}

func TestForceReleaseReportsATickThatMayStayHeld(t *testing.T) {
	for step, want := range map[string]struct {
		warning bool
		err     error
	}{
		"history":                   {warning: true},
		"read of the tick":          {warning: true},
		"release of the tick":       {err: pawl.ErrUnknown},
		"backend without histories": {},
	} {
		t.Run(step, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				backend := memlock.New()
				node := pawl.New(backend).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
				defer node.Close()
				operator := pawl.New(failingStep{backend.Share(), step})
				defer operator.Close()
				go node.Schedule("job", time.Hour).RunTick(t.Context(), time.Now(), 0, func(context.Context) error {
					<-t.Context().Done()
					return nil
				})
				time.Sleep(time.Second)
				info, err := node.Inspect(t.Context(), "job")
				if err != nil || len(info.Holders) != 1 {
					t.Fatal(info, err)
				}

				warning, err := Steal(t.Context(), operator, "job", info.Holders[0])
				if strings.Contains(warning, errReset.Error()) != want.warning || !want.warning && warning != "" {
					t.Errorf("got the warning %q", warning)
				}
				if !errors.Is(err, want.err) || err != nil && !strings.Contains(err.Error(), "the job's lock is released") {
					t.Errorf("got %v, want %v", err, want.err)
				}
				if info, err := node.Inspect(t.Context(), "job"); err != nil || len(info.Holders) > 0 {
					t.Errorf("the lock is still held: %+v, %v", info.Holders, err)
				}
			})
		})
	}
}
