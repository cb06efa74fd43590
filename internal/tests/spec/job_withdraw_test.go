package spec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// These tests are about a dismissal that races with the start of a run.

func TestDismissalReportsOnlyWithdrawalsThatHappen(t *testing.T) {
	for name, c := range map[string]struct{ node, operator time.Duration }{
		"a distant node":     {50 * time.Millisecond, 0},
		"a distant operator": {time.Millisecond, 200 * time.Millisecond},
	} {
		for delay := time.Duration(0); delay < 400*time.Millisecond; delay += 70 * time.Millisecond {
			t.Run(fmt.Sprint(name, "/", delay), func(t *testing.T) {
				withSite(t, func(s *site) {
					node, operator := s.addServer(0), s.addServer(0)
					wantIs(s, byRunTick(s.operator.Schedule("job0", time.Hour), s.epoch, nothing), nil)
					s.until(61 * time.Hour)
					node.roundTrip.Store(int64(c.node))
					operator.roundTrip.Store(int64(c.operator))
					started := make(chan struct{}, 100)
					s.run(node, "job", 1, time.Hour, func(context.Context) error {
						started <- struct{}{}
						return nil
					})
					<-started
					time.Sleep(time.Minute)

					_, err := s.operator.RerunTicks(s.ctx, "job0", pawl.TickSelection{All: true})
					wantIs(s, err, nil)
					<-started
					time.Sleep(delay * c.node / (50 * time.Millisecond))
					ticks, err := operator.locks.DismissTicks(s.ctx, "job0", pawl.TickSelection{All: true})
					wantIs(s, err, nil)
					time.Sleep(time.Minute)

					for _, r := range ticks {
						if runs := len(s.starts("job0", r.Tick.Sub(s.epoch))); r.Dismissed == (runs > 0) || r.Attempt != runs {
							s.Errorf("VIOLATION: after %d runs: %+v", runs, r)
						}
					}
				})
			})
		}
	}
}

// The node has read the actions, and the start of its run reaches the history only after the dismissal.
func TestDismissalFindsARunThatIsStarting(t *testing.T) {
	type scenario struct {
		options pawl.ScheduleOptions
		cause   func(f *fleet, n *jobNode) // of a further run
		want    string
	}
	request := func(f *fleet, _ *jobNode) { f.rerunAll() }
	for name, c := range map[string]scenario{
		"rerun": {pawl.ScheduleOptions{}, request, "0#2 running"},
		"retry": {pawl.ScheduleOptions{Retries: 1}, func(*fleet, *jobNode) {}, "0#2 running"},
	} {
		for _, delay := range []time.Duration{time.Second, 2900 * time.Millisecond} {
			t.Run(fmt.Sprint(name, "/", delay), func(t *testing.T) {
				withFleet(t, func(t *testing.T, f *fleet) {
					fn, calls := inTurn(failJob, workFor(time.Minute))
					n := f.start(c.options, fn)
					f.until("1s")
					c.cause(f, n)
					<-f.delayStart(n, delay)

					ticks, err := f.observer.DismissTicks(t.Context(), "job", pawl.TickSelection{All: true})
					wantIs(t, err, nil)
					ticks[0].RerunRequested = false
					want(t, "the result", f.describe(ticks), c.want)
					f.until("5m")
					wantCalls(t, calls, 2)
				})
			})
		}
	}
}

// delayStart delays the write with which n stores the start of its next run. The channel is closed when that begins.
func (f *fleet) delayStart(n *jobNode, delay time.Duration) <-chan struct{} {
	begun, requests := make(chan struct{}), 0
	n.onHistory(func(context.Context) error {
		if info, _ := f.observer.Inspect(f.t.Context(), "job"); len(info.Holders) > 0 {
			if requests++; requests == 3 { // It reads the history for its decision, and again for that write.
				close(begun)
				time.Sleep(delay)
			}
		}
		return nil
	})
	return begun
}

func TestDismissalFindsATakeoverThatIsStarting(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := inTurn(failJob, workFor(time.Hour), workFor(time.Minute))
		old := f.startOn(nil, fn)
		f.rerunAll()
		f.until("1m")
		old.shutDown()
		n := f.add(pawl.Options{})
		begun := f.delayStart(n, time.Second)
		n.run(pawl.ScheduleOptions{}, fn)
		<-begun
		want(t, "the result", f.dismissAll(), "0#2 running requested")
		f.until("5m")
		wantCalls(t, calls, 3)
	})
}

// Its node has stopped between the two locks, so nobody knows what it does next.
func TestDismissalTakesAHeldRerunAsRunning(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.startOn(nil, failJob).shutDown()
		f.rerunAll()
		holder := f.addIdle()
		go pawl.Once(t.Context(), holder.locks, "job@rerun-2@2000-01-01T00:00:00Z", day, func(context.Context) (int, error) {
			time.Sleep(time.Minute)
			return 0, errNoPaper
		})
		f.until("1s")
		want(t, "the result", f.dismissAll(), "0#2 running")
		f.until("2m")
	})
}

func TestDismissalThatCannotCheckSaysSo(t *testing.T) {
	for _, c := range []struct {
		name    string
		request int32 // the one for that name that fails
	}{{"@rerun-2@", 1}, {"@rerun-2@", 2}, {"@job:", 2}} {
		withSite(t, func(s *site) {
			wantIs(s, byRunTick(s.operator.Schedule("job", time.Hour), s.epoch, failWith(errNoPaper)), errNoPaper)
			_, err := s.operator.RerunTicks(s.ctx, "job", pawl.TickSelection{All: true})
			wantIs(s, err, nil)
			var requests atomic.Int32
			s.servers[0].setFault(c.name, func(context.Context) error {
				if requests.Add(1) == c.request {
					return errors.New("connection reset")
				}
				return nil
			})
			_, err = s.operator.DismissTicks(s.ctx, "job", pawl.TickSelection{All: true})
			wantIs(s, err, pawl.ErrUnknown)
			wantText(s, err, "a rerun may have started", "connection reset")
		})
	}
}

// More ticks than a result lists have had their reruns, and are outstanding again.
func TestDismissalListsTheTickThatIsRunNext(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		p := plan.Every(time.Minute)
		f.startOn(p, succeed).shutDown()
		f.until("301m")
		isReached := make(chan struct{})
		n := f.startOn(p, func(ctx context.Context, n *jobNode) error {
			if pawl.Tick(ctx).Equal(f.minute(120)) {
				close(isReached)
				time.Sleep(time.Second)
			}
			return errNoPaper
		})
		f.rerunAll()
		<-isReached
		n.shutDown()
		ticks, err := f.observer.DismissTicks(t.Context(), "job", pawl.TickSelection{All: true})
		wantIs(t, err, nil)
		want(t, "it is listed", slices.ContainsFunc(ticks, func(r pawl.JobRun) bool { return r.Tick.Equal(f.minute(121)) }), true)
	})
}

// The history has lost the run, as it does for an old tick after ten further runs.
func TestDismissalTakesTheOutcomeOfARerunFromItsRecord(t *testing.T) {
	for outcome, fn := range map[string]jobFunc{"succeeded": succeed, "failed": failJob} {
		withFleet(t, func(t *testing.T, f *fleet) {
			f.call(pawl.ScheduleOptions{}, 0, failJob)
			f.rerunAll()
			stale, err := f.backend.Result(t.Context(), "@job:job")
			wantIs(t, err, nil)
			f.call(pawl.ScheduleOptions{}, 0, fn)
			wantIs(t, f.backend.PutResult(t.Context(), stale.Name, append([]byte("01"), stale.Value[2:]...), day), nil)
			want(t, "the result", f.dismissAll(), "0#2 "+outcome)
		})
	}
}

func TestDismissalChecksOnlyTicksThatCanStart(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.startOn(nil, failJob)
		f.until("2h1m")
		operator, start := f.addIdle(), time.Now()
		reads := func(hour int) int64 {
			before := operator.reads.Load()
			f.act(operator.locks.DismissTicks, pawl.TickSelection{Tick: f.at(hour)})
			return operator.reads.Load() - before
		}
		reads(0)
		want(t, "further reads for the latest tick, which a node may retry", -reads(1)+reads(2), int64(2))
		want(t, "the time that they take", time.Since(start), time.Duration(0))
	})
}
