package spec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// These tests have runs that finish during an outage which is longer than the TTL.

// outages are the ways in which a backend fails. A request to a frozen one gets its response when it continues.
var outages = map[string]func(until time.Time) func(context.Context) error{
	"refusing": func(time.Time) func(context.Context) error { return failWith(errBroken) },
	"silent":   func(time.Time) func(context.Context) error { return hangs },
	"frozen": func(until time.Time) func(context.Context) error {
		return func(ctx context.Context) error { return workFor(time.Until(until))(ctx, nil) }
	},
}

// outage cuts the given servers off between two times after the epoch. It returns at once.
func (s *site) outage(kind string, from, until time.Duration, servers ...*server) {
	for _, p := range servers {
		time.AfterFunc(time.Until(s.epoch.Add(from)), func() { p.setFault("", outages[kind](s.epoch.Add(until))) })
		time.AfterFunc(time.Until(s.epoch.Add(until)), func() { p.setFault("", nil) })
	}
}

// eachOutage runs test for each kind of outage.
func eachOutage(t *testing.T, test func(s *site, kind string)) {
	for kind := range outages {
		t.Run(kind, func(t *testing.T) { withSite(t, func(s *site) { test(s, kind) }) })
	}
}

// takes returns a function that ignores its context, and succeeds after d.
func takes(d time.Duration) func(context.Context) error {
	return func(context.Context) error {
		time.Sleep(d)
		return nil
	}
}

func (s *site) wantOutcomes(prefix, outcome string) {
	s.Helper()
	for job, err := range s.operator.Jobs(s.ctx, prefix) {
		if err != nil || job.Last == nil || job.Last.Outcome != outcome {
			s.Fatalf("%s: the last run is %+v, want it %s: %v", job.Name, job.Last, outcome, err)
		}
	}
}

func TestRunThatEndsInAnOutageIsNotRepeated(t *testing.T) {
	for _, c := range []struct{ work, until time.Duration }{
		{10 * time.Second, 45 * time.Second}, {25 * time.Second, 45 * time.Second}, {40 * time.Second, 45 * time.Second},
		{10 * time.Second, 5 * time.Minute},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			eachOutage(t, func(s *site, kind string) {
				const jobs = 20
				nodes := []*server{s.addServer(0), s.addServer(0), s.addServer(0)}
				for _, p := range nodes {
					s.run(p, "job", jobs, time.Hour, takes(c.work))
				}
				s.outage(kind, 5*time.Second, c.until, nodes...)
				s.until(c.until + 15*time.Second)
				if c.work < pawl.DefaultTTL {
					s.wantOutcomes("job", pawl.OutcomeSucceeded)
				} else {
					s.wantOutcomes("job", pawl.OutcomeLost)
				}
				s.until(c.until + 2*time.Minute)
				s.wantRuns("job", jobs, 0, 1)
			})
		})
	}
}

// The node of the run has gone on to later ticks, and a user without access to the history has only the record.
func TestRunThatEndsInAnOutageIsRecordedAfterLaterTicks(t *testing.T) {
	withSite(t, func(s *site) {
		nodes := []*server{s.addServer(0), s.addServer(0)}
		for _, p := range nodes {
			p.fault.Store(new(func(_ context.Context, name string) error {
				switch since := time.Since(s.epoch); {
				case since >= 5*time.Second && since < 35*time.Second+100*time.Millisecond:
					return errBroken
				case strings.HasPrefix(name, "@job:"):
					return pawl.ErrDenied
				}
				return nil
			}))
			s.run(p, "job", 20, 10*time.Second, takes(8*time.Second))
		}
		s.until(2 * time.Minute)
		s.wantRuns("job", 20, 0, 1)
	})
}

// A node that polls learns of the run only after the outage.
// The node that starts the next tick stores the run as died. The other records it just after that, and waits for that tick.
func TestSuccessThatIsRecordedLateIsNotOutstanding(t *testing.T) {
	withSite(t, func(s *site) {
		first, second := s.addServer(0), s.addServer(0)
		s.run(first, "job", 1, time.Hour, takes(50*time.Minute))
		s.until(time.Minute)
		s.run(second, "job", 1, time.Hour, takes(50*time.Minute))
		s.outage("refusing", 50*time.Minute-time.Second, time.Hour+time.Minute, first)
		s.outage("refusing", 50*time.Minute-time.Second, time.Hour+time.Second, second)

		s.until(time.Hour + 10*time.Minute)
		for job, err := range s.operator.Jobs(s.ctx, "job") {
			wantIs(s.T, err, nil)
			want(s.T, "the running tick", job.Running.Tick.Sub(s.epoch), time.Hour)
			want(s.T, "the last outcome", job.Last.Outcome, pawl.OutcomeSucceeded)
			requested, err := s.operator.RerunTicks(s.ctx, job.Name, pawl.TickSelection{All: true})
			wantIs(s.T, err, nil)
			want(s.T, "the ticks to rerun", len(requested)+len(job.OutstandingTicks()), 0)
		}

		// The node of that run never reports it, and the record expires.
		first.setFault("", failWith(errBroken))
		s.until(40 * time.Hour)
		for job := range s.operator.Jobs(s.ctx, "job") {
			want(s.T, "the outstanding ticks", len(job.OutstandingTicks()), 0)
		}
	})
}

func TestRerunThatEndsInAnOutageIsNotRepeated(t *testing.T) {
	eachOutage(t, func(s *site, kind string) {
		const jobs = 20
		first, second := s.addServer(0), s.addServer(0)
		s.run(first, "job", jobs, day, func(ctx context.Context) error {
			return errors.Join(s.failingUntil(time.Second)(ctx), takes(10*time.Second)(ctx))
		})
		s.until(5 * time.Second)
		s.run(second, "job", jobs, day, nothing)
		s.until(56 * time.Second)
		for i := range jobs {
			wantIs(s, s.operator.RerunJob(s.ctx, fmt.Sprint("job", i), s.epoch, 1), nil)
		}
		s.outage(kind, 62*time.Second, 107*time.Second, first)
		s.outage(kind, 62*time.Second, 104*time.Second, second)
		s.until(5 * time.Minute)
		s.wantRuns("job", jobs, 0, 2)
		s.wantOutcomes("job", pawl.OutcomeSucceeded)
	})
}

func TestNodeThatStaysCutOffIsTakenOver(t *testing.T) {
	for name, c := range map[string]struct {
		outageOfOthers time.Duration
		takenOverBy    time.Duration
	}{
		"the others see no outage": {0, 31 * time.Second},
		"they see one":             {45 * time.Second, 57 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				first, second := s.addServer(0), s.addServer(0)
				second.setFault("", failWith(errBroken))
				second.locks.Mutex("other").TryLock(s.ctx) // An outage of an hour ago delays nothing.
				second.setFault("", nil)
				s.until(time.Hour)
				s.epoch = time.Now()

				s.run(first, "job", 1, day, takes(10*time.Second))
				time.Sleep(time.Second)
				s.run(second, "job", 1, day, nothing)
				s.outage("refusing", 5*time.Second, time.Hour, first)
				if c.outageOfOthers > 0 {
					s.outage("refusing", 5*time.Second, c.outageOfOthers, second)
				}
				s.until(c.takenOverBy)
				s.wantRuns("job", 1, -time.Hour, 2)
			})
		})
	}
}

// Requests for other names keep failing.
func TestFailedShardDelaysATakeoverOnlyOnce(t *testing.T) {
	withSite(t, func(s *site) {
		first, second := s.addServer(0), s.addServer(0)
		s.run(first, "job", 1, day, hang)
		s.until(time.Second)
		second.setFault("failed", failWith(errBroken))
		s.run(second, "failed", 1, time.Second, nothing)
		s.run(second, "job", 1, day, nothing)
		s.outage("refusing", 5*time.Second, time.Hour, first)
		s.until(42 * time.Second)
		s.wantRuns("job", 1, 0, 2)
	})
}

func TestCallThatEndsInAnOutageIsNotRepeated(t *testing.T) {
	for name, call := range allStarters {
		t.Run(name, func(t *testing.T) {
			eachOutage(t, func(s *site, kind string) {
				first, second := s.addServer(0), s.addServer(0)
				s.outage(kind, 5*time.Second, 45*time.Second, first, second)
				s.jobs.Go(func() {
					err := call(first.locks.Schedule("job0", time.Hour), s.epoch, s.noted("job0", takes(10*time.Second)))
					if name == "RunTick" { // Its process exits.
						wantIs(s, err, nil)
						first.locks.Close()
					}
				})

				s.until(time.Second)
				err := second.locks.Schedule("job0", time.Hour).RunTick(s.ctx, s.epoch, 10*time.Minute, s.noted("job0", nothing))
				s.wantRuns("job", 1, 0, 1)
				if name != "End" { // It stores no outcome.
					wantTickError(s.T, err, pawl.TickSucceeded)
				}
			})
		})
	}
}

func TestCallsAfterAnOutageLetTheEarlierRunGoFirst(t *testing.T) {
	withSite(t, func(s *site) {
		dead := s.addServer(0)
		s.outage("refusing", 5*time.Second, time.Hour, dead)
		for _, name := range []string{"job0", "job1"} {
			s.jobs.Go(func() { dead.locks.Schedule(name, time.Hour).RunTick(s.ctx, s.epoch, 0, s.noted(name, hang)) })
		}

		wrapper := s.addServer(0)
		s.outage("refusing", 5*time.Second, 45*time.Second, wrapper)
		s.until(40 * time.Second)
		job := wrapper.locks.Schedule("job0", time.Hour)
		wantIs(s, byTry(job, s.epoch, s.noted("job0", nothing)), pawl.ErrUnavailable)
		s.until(46 * time.Second)
		wantTickError(s.T, byTry(job, s.epoch, s.noted("job0", nothing)), pawl.TickRunning)
		s.until(57 * time.Second)
		wantIs(s, byTry(job, s.epoch, s.noted("job0", nothing)), nil)

		// The command has waited for its backend before it had a client.
		command := plan.WithCall(s.ctx, plan.Call{Time: time.Now(), SawOutage: true})
		wantIs(s, s.addServer(0).locks.Schedule("job1", time.Hour).RunTick(command, s.epoch, 0, s.noted("job1", nothing)), nil)
		want(s, "the takeover of the command", time.Since(s.epoch), 67*time.Second)
		s.wantRuns("job", 2, 0, 2)
	})
}

func TestRunTickWaitsForItsRecordForAMinute(t *testing.T) {
	for _, limit := range []time.Duration{30 * time.Second, time.Hour} {
		withSite(t, func(s *site) {
			p := s.addServer(0)
			s.outage("refusing", 5*time.Second, 10*time.Minute, p)
			ctx, cancel := context.WithTimeout(s.ctx, limit)
			defer cancel()
			err := p.locks.Schedule("job", time.Hour).RunTick(ctx, s.epoch, 0, takes(10*time.Second))
			wantIs(s, err, pawl.ErrUnknown)
			want(s, "it claims that the tick is recorded", errors.Is(err, plan.ErrOutcomeNotStored), false)
			if took := time.Since(s.epoch); took > min(limit, 80*time.Second) {
				t.Errorf("it took %v", took)
			}
		})
	}
}

// onceCaller calls Once until it has a result, as a client does that retries its request.
func onceCaller(s *site, p *server, runs *atomic.Int32, work time.Duration) (result int32) {
	for err := errBroken; err != nil && s.ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		result, err = pawl.Once(s.ctx, p.locks, "payment", day, func(context.Context) (int32, error) {
			defer time.Sleep(work)
			return runs.Add(1), nil
		})
	}
	return result
}

func TestOnceThatEndsInAnOutageIsNotRepeated(t *testing.T) {
	for _, work := range []time.Duration{10 * time.Second, 40 * time.Second} {
		for _, others := range []int{0, 3} {
			t.Run(fmt.Sprint(work, ",others=", others), func(t *testing.T) {
				eachOutage(t, func(s *site, kind string) {
					var runs atomic.Int32
					var callers sync.WaitGroup
					for i := range 1 + others {
						p := s.addServer(0)
						s.outage(kind, 5*time.Second, 45*time.Second, p)
						callers.Go(func() {
							time.Sleep(time.Duration(i) * time.Second)
							wantSafe(s, "the result", onceCaller(s, p, &runs, work), int32(1))
						})
					}
					callers.Wait()
					if took := time.Since(s.epoch); took > 56*time.Second || kind == "refusing" && took > 50*time.Second {
						s.Errorf("the callers took %v", took)
					}
				})
			})
		}
	}
}

func TestOnceOfADeadProcessIsTakenOverAfterAnOutage(t *testing.T) {
	withSite(t, func(s *site) {
		var runs atomic.Int32
		dead, waiter := s.addServer(0), s.addServer(0)
		s.outage("refusing", 5*time.Second, time.Hour, dead)
		s.outage("refusing", 5*time.Second, 32*time.Second, waiter)
		s.jobs.Go(func() { onceCaller(s, dead, &runs, 10*time.Second) })
		s.until(time.Second)

		once := func(locks *pawl.Client, key string) error {
			_, err := pawl.Once(s.ctx, locks, key, day, func(context.Context) (int32, error) { return runs.Add(1), nil })
			return err
		}
		err := once(waiter.locks.With(pawl.Options{Wait: 35 * time.Second}), "payment")
		wantIs(s, err, pawl.ErrUnavailable, context.DeadlineExceeded)
		wantText(s, err, "may have finished during an outage")
		want(s, "the time", time.Since(s.epoch), 36*time.Second)

		wantIs(s, once(waiter.locks, "payment"), nil)
		if took := time.Since(s.epoch); runs.Load() != 2 || took > 44*time.Second {
			t.Errorf("%d runs after %v", runs.Load(), took)
		}
	})
}

func TestLateRecordGivesWayToAnotherRun(t *testing.T) {
	withSite(t, func(s *site) {
		first, second := s.addServer(0), s.addServer(0)
		s.outage("refusing", 5*time.Second, time.Minute, first)
		once := func(p *server, work time.Duration, result string) (string, error) {
			return pawl.Once(s.ctx, p.locks, "payment", day, func(ctx context.Context) (string, error) {
				return result, takes(work)(ctx)
			})
		}
		s.jobs.Go(func() { once(first, 10*time.Second, "first") })
		s.until(time.Second)
		s.jobs.Go(func() { once(second, 10*time.Minute, "second") })

		s.until(2 * time.Minute)
		before := first.requests.Load()
		s.until(20 * time.Minute)
		want(s, "further requests", first.requests.Load()-before, int64(0))
		if got, err := once(first, 0, "third"); got != "second" {
			t.Errorf("%sgot %q, %v", testkit.ViolationIf(err == nil), got, err)
		}
	})
}

func TestLateRecordsSendFewRequestsAndEndWithTheirWindow(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		s.outage("refusing", 5*time.Second, 20*time.Minute, p)
		for i := range 1000 {
			s.jobs.Go(func() {
				pawl.Once(s.ctx, p.locks, fmt.Sprint("key", i), 10*time.Minute, func(ctx context.Context) (int, error) {
					return 1, takes(10 * time.Second)(ctx)
				})
			})
		}
		s.until(2 * time.Minute)
		before := p.requests.Load()
		s.until(3 * time.Minute)
		if requests := p.requests.Load() - before; requests > 60*100 {
			t.Errorf("%d requests in a minute", requests)
		}

		s.until(21 * time.Minute)
		for r := range s.backend.ListResults(s.ctx, "") {
			t.Fatalf("%s is recorded after its window", r.Name)
		}
	})
}

// The node of the runs is far away and has few connections, and the one that waits is near.
func TestHundredsOfRunsThatEndInAnOutageAreNotRepeated(t *testing.T) {
	withSite(t, func(s *site) {
		const jobs = 500
		far, near := s.addServer(10), s.addServer(0)
		s.run(far, "job", jobs, time.Hour, takes(10*time.Second))
		s.until(time.Second)
		s.run(near, "job", jobs, time.Hour, nothing)
		s.until(4 * time.Second)
		far.roundTrip.Store(int64(100 * time.Millisecond))
		s.outage("refusing", 5*time.Second, 45*time.Second, far, near)
		s.until(3 * time.Minute)
		s.wantRuns("job", jobs, 0, 1)
	})
}

func TestRecordedOnceIsNoLongerInDoubt(t *testing.T) {
	withSite(t, func(s *site) {
		first, second := s.addServer(0), s.addServer(0)
		once := func(p *server, work time.Duration) {
			_, err := pawl.Once(s.ctx, p.locks, "key", time.Second, func(ctx context.Context) (int, error) { return 1, takes(work)(ctx) })
			wantIs(s, err, nil)
		}
		s.jobs.Go(func() { once(first, 20*time.Second) })
		s.outage("refusing", 2*time.Second, 15*time.Second, second)
		s.until(time.Second)
		once(second, 0)
		s.until(25 * time.Second)
		once(second, 0)
		want(s, "the time", time.Since(s.epoch), 25*time.Second)
	})
}

// Its record does not show that it has failed, and a wrapper has no later turn in which to store that.
func TestFailureOfAWrapperInAnOutageIsStoredAfterIt(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		s.outage("refusing", 5*time.Second, 45*time.Second, p)
		wantIs(s, byTry(p.locks.Schedule("job", time.Hour), s.epoch, func(ctx context.Context) error {
			return stuckFor(10*time.Second)(ctx, nil)
		}), errNoPaper)
		s.until(time.Minute)
		s.wantOutcomes("job", pawl.OutcomeFailed)
	})
}

// The history keeps other nodes from repeating the run.
func TestStoppedNodeStoresARunThatItCannotRecord(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		ctx, stop := context.WithTimeout(s.ctx, 30*time.Second)
		defer stop()
		time.AfterFunc(5*time.Second, func() { p.setFault("", failWith(errBroken)) })
		p.locks.Schedule("job", time.Hour).Run(ctx, takes(10*time.Second))
		s.until(45 * time.Second)
		p.setFault("job@", failWith(errBroken))
		s.until(time.Minute)
		s.wantOutcomes("job", pawl.OutcomeSucceeded)
	})
}

func TestPauseIsReportedAtOnceAfterAnOutage(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.startOn(nil, die)
		f.until("1m")
		f.pause()
		command := plan.WithCall(t.Context(), plan.Call{Time: time.Now(), SawOutage: true})
		wantTickError(t, f.observer.Schedule("job", time.Hour).RunTick(command, f.epoch, 0, nothing), pawl.TickPaused)
		want(t, "the time", time.Since(f.epoch), time.Minute)
	})
}

func TestLateRecordEndsWhenItIsDenied(t *testing.T) {
	for _, outage := range []time.Duration{0, time.Minute} {
		withSite(t, func(s *site) {
			var isLost atomic.Bool
			var denials atomic.Int32
			locks := faultyClient(&faultyBackend{backend: s.backend.Share(), try: func(context.Context) error {
				switch {
				case !isLost.Load():
					return nil
				case time.Since(s.epoch) < outage:
					return errCertain
				}
				denials.Add(1)
				return pawl.ErrDenied
			}}).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
			defer locks.Close()

			_, err := pawl.Once(s.ctx, locks, "payment", day, func(context.Context) (int, error) {
				s.backend.Expire("payment")
				isLost.Store(true)
				return 1, nil
			})
			wantIs(s, err, pawl.ErrLost)
			s.until(2 * time.Minute)
			want(s, "denied requests", denials.Load(), int32(1))
		})
	}
}

func TestNodeRunsItsTickOnABackendThatIsTooSlowForTryLock(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		p.setFault("job0", func(ctx context.Context) error { return workFor(3*time.Second)(ctx, nil) })
		s.run(p, "job", 1, time.Hour, nothing)
		s.until(5 * time.Minute)
		s.wantRuns("job", 1, 0, 1)
	})
}

func TestOutageDelaysNoOnceThatWasInDoubtLongBefore(t *testing.T) {
	withSite(t, func(s *site) {
		holder, waiter := s.addServer(0), s.addServer(0)
		once := func(locks *pawl.Client, work time.Duration, result error) error {
			_, err := pawl.Once(s.ctx, locks, "key", day, func(context.Context) (int, error) {
				time.Sleep(work)
				return 1, result
			})
			return err
		}
		s.jobs.Go(func() { once(holder.locks, time.Minute, errNoPaper) })
		s.outage("refusing", 2*time.Second, 40*time.Second, waiter)
		s.until(time.Second)
		wantIs(s, once(waiter.locks.With(pawl.Options{Wait: 35 * time.Second}), 0, nil), pawl.ErrUnavailable)

		s.until(12 * time.Minute)
		s.outage("refusing", 13*time.Minute, 13*time.Minute+5*time.Second, waiter)
		s.until(13*time.Minute + time.Second)
		wantIs(s, waiter.locks.Mutex("another").Do(s.ctx, nothing), nil)
		start := time.Now()
		wantIs(s, once(waiter.locks, 0, nil), nil)
		want(s, "the delay", time.Since(start), time.Duration(0))
	})
}

func TestOnceConfirmsItsRecordWithoutWaitingForAnEarlierCleanup(t *testing.T) {
	inWorld(t, func(t *world) {
		c, wire := t.process()
		wire.next("Try", fault{Never: true, Hang: true})
		wire.all("Leave", fault{Never: true})
		wire.all("Release", fault{Never: true})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := pawl.Once(ctx, c, "x", time.Hour, func(context.Context) (int, error) { return 0, nil })
		wantIs(t, err, context.DeadlineExceeded)
		synctest.Wait()

		_, err = pawl.Once(t.Context(), c, "x", time.Hour, func(context.Context) (int, error) {
			wire.next("Release", fault{Lost: true}, fault{})
			return 1, nil
		})
		wantIs(t, err, nil)
		wire.heal()
	})
}

func TestTicksThatAreHandedOverTogetherWaitForTheirSlots(t *testing.T) {
	withSite(t, func(s *site) {
		const jobs = 100
		var turns []*pawl.Turn
		for i := range jobs {
			turn, err := s.operator.Schedule(fmt.Sprint("job", i), time.Hour).Try(s.ctx, s.epoch)
			wantIs(s, err, nil)
			turns = append(turns, turn)
		}
		p := s.addServer(0)
		s.run(p, "job", jobs, time.Hour, nothing)
		s.until(time.Second)

		var reads atomic.Int32
		p.setFault("@job-pause:", func(ctx context.Context) error {
			reads.Add(1)
			return takes(400 * time.Millisecond)(ctx)
		})
		for _, turn := range turns {
			wantIs(s, turn.End(false), nil)
		}
		synctest.Wait()
		if n := reads.Load(); n == 0 || n > jobs/2 {
			t.Errorf("%d jobs read their pause at once", n)
		}
		s.until(time.Minute)
		s.wantRuns("job", jobs, 0, 1)
	})
}
