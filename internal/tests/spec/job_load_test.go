package spec

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// These tests use a model of a client library. TestBurstOfJobsLeavesOtherLocksServed in test/programs has go-redis.

// keepServing runs a job every 10 s on p and tries a free lock every second. The returned function checks that both
// have worked since.
func (s *site) keepServing(p *server) (check func()) {
	first := time.Since(s.epoch).Truncate(10*time.Second) + 10*time.Second
	s.run(p, "frequent", 1, 10*time.Second, nothing)
	var failures atomic.Int64
	s.jobs.Go(func() {
		for ; s.ctx.Err() == nil; time.Sleep(time.Second) {
			if err := p.locks.Mutex("free").TryDo(s.ctx, nothing); err != nil {
				failures.Add(1)
			}
		}
	})

	return func() {
		s.Helper()
		want(s, "failures of TryDo", failures.Load(), int64(0))
		for tick := first; tick+10*time.Second < time.Since(s.epoch); tick += 10 * time.Second {
			s.wantRuns("frequent", 1, tick, 1)
		}
	}
}

func TestThousandRerunsLeaveOtherLocksServed(t *testing.T) {
	for _, c := range []struct{ jobs, ticks int }{{1000, 1}, {60, 25}} {
		withSite(t, func(s *site) {
			end := time.Duration(c.ticks) * time.Hour
			nodes := []*server{s.addServer(10), s.addServer(10)}
			for _, p := range nodes {
				s.run(p, "job", c.jobs, time.Hour, s.failingUntil(end-time.Hour+time.Minute))
			}
			s.until(end - 58*time.Minute)
			for _, p := range nodes {
				p.roundTrip.Store(int64(100 * time.Millisecond))
			}

			check := s.keepServing(nodes[0])
			for i := range c.jobs {
				wantIs(s, s.operator.RerunJob(s.ctx, fmt.Sprint("job", i), s.epoch, 1), nil)
			}
			time.Sleep(4 * time.Minute)
			s.wantRuns("job", c.jobs, 0, 2)
			check()
		})
	}
}

func TestThousandTicksLeaveOtherLocksServed(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(10)
		p.roundTrip.Store(int64(100 * time.Millisecond))
		check := s.keepServing(p)
		s.run(p, "job", 1000, 10*time.Minute, nothing)
		s.until(12 * time.Minute)
		s.wantRuns("job", 1000, 0, 1)
		s.wantRuns("job", 1000, 10*time.Minute, 1)
		check()

		for job, err := range s.operator.Jobs(s.ctx, "job") {
			if err != nil || len(job.Recent()) != 2 || job.Last.Outcome != pawl.OutcomeSucceeded {
				t.Fatalf("the history of %s has %+v: %v", job.Name, job.Recent(), err)
			}
		}
	})
}

func TestThousandCallsLeaveOtherLocksServed(t *testing.T) {
	byEnd := func(job *pawl.Schedule, tick time.Time, fn func(context.Context) error) error {
		turn, err := job.Try(context.Background(), tick)
		if err != nil {
			return err
		}
		time.Sleep(time.Until(tick.Add(time.Minute))) // All end together.
		return turn.End(fn(turn.Context(context.Background())) == nil)
	}
	for name, call := range map[string]func(*pawl.Schedule, time.Time, func(context.Context) error) error{
		"RunTick": byRunTick, "Try": byTry, "End": byEnd,
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				p := s.addServer(10)
				p.roundTrip.Store(int64(100 * time.Millisecond))
				check := s.keepServing(p)
				var calls sync.WaitGroup
				for i := range 1000 {
					name := fmt.Sprint("job", i)
					calls.Go(func() { wantIs(s, call(p.locks.Schedule(name, time.Hour), s.epoch, s.noted(name, nothing)), nil) })
				}
				calls.Wait()
				s.wantRuns("job", 1000, 0, 1)
				check()
			})
		})
	}
}

// With eight requests at a time, these ticks would need more than their period.
func TestClientThatPipelinesRunsThousandsOfJobsEachMinute(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		p.roundTrip.Store(int64(100 * time.Millisecond))
		s.run(p, "job", 3000, time.Minute, nothing)
		s.until(time.Minute + 15*time.Second)
		s.wantRuns("job", 3000, time.Minute, 1)
		if most := p.mostInFlight.Load(); most > 2*256 {
			t.Errorf("%d requests were in flight", most)
		}
	})
}

func TestLongRunsAndWaitsUseNoSlot(t *testing.T) {
	withSite(t, func(s *site) {
		const jobs = 600
		nodes := []*server{s.addServer(0), s.addServer(0)}
		for i := range jobs {
			_, err := s.operator.Mutex(fmt.Sprint("blocked", i)).Lock(s.ctx)
			wantIs(s, err, nil)
		}
		for _, p := range nodes { // One node runs each, or waits for its mutex. The other one waits for its tick.
			s.run(p, "long", jobs, day, hang)
			s.run(p, "blocked", jobs, day, nothing)
		}
		s.until(time.Second)
		s.wantRuns("long", jobs, 0, 1)
		for i, p := range nodes {
			s.run(p, fmt.Sprint("short", i), 1, day, nothing)
			time.Sleep(time.Second)
			s.wantRuns(fmt.Sprint("short", i), 1, 0, 1)
		}
	})
}

// The client can serve about 80 ticks in a period, so each job gets 7 to 10 runs.
func TestEveryJobOfAnOverloadedClientGetsItsTurn(t *testing.T) {
	for _, o := range []pawl.ScheduleOptions{{}, {SkipMissed: true}} {
		withSite(t, func(s *site) {
			const jobs = 300
			p := s.addServer(10)
			p.roundTrip.Store(int64(100 * time.Millisecond))
			var runs [jobs]atomic.Int64
			for i := range jobs {
				job := p.locks.Schedule(fmt.Sprint("job", i), 10*time.Second).With(o)
				s.jobs.Go(func() { job.Run(s.ctx, func(context.Context) error { runs[i].Add(1); return nil }) })
			}
			s.until(time.Minute)
			s.run(p, "daily", 1, day, s.failingUntil(2*time.Minute))
			s.until(2 * time.Minute)
			s.wantRerunWithin("daily0", 20*time.Second)

			s.until(5 * time.Minute)
			for i := range jobs {
				if n := runs[i].Load(); n < 6 {
					t.Fatalf("%+v: job %d has had %d runs", o, i, n)
				}
			}
		})
	}
}

func TestRequestsOfJobsStayBoundedOnASilentBackend(t *testing.T) {
	var requests [2]int64
	for i, jobs := range []int{500, 1500} {
		withSite(t, func(s *site) {
			p := s.addServer(0)
			s.run(p, "job", jobs, time.Hour, nothing)
			s.until(time.Hour - time.Second)
			p.setFault("", hangs)
			p.mostInFlight.Store(0)
			before := p.requests.Load()
			s.until(time.Hour + 3*time.Minute)
			requests[i] = p.requests.Load() - before
			t.Logf("%d jobs: %d requests, %d at a time", jobs, requests[i], p.mostInFlight.Load())
			if most := p.mostInFlight.Load(); most > 128 {
				t.Errorf("%d requests were in flight", most)
			}

			p.setFault("", nil)
			s.until(time.Hour + 4*time.Minute)
			s.wantRuns("job", jobs, time.Hour, 1)
		})
	}
	if requests[1] > requests[0]*5/4 {
		t.Errorf("the requests have grown with the number of jobs: %v", requests)
	}
}

// A shard of a cluster is silent, or refuses connections.
func TestJobsOfAFailedShardDoNotStopOthers(t *testing.T) {
	for _, fault := range []func(context.Context) error{hangs, failWith(errBroken)} {
		withSite(t, func(s *site) {
			p := s.addServer(0)
			s.run(p, "failed", 300, time.Minute, nothing)
			check := s.keepServing(p)
			s.until(59 * time.Second)
			p.setFault("failed", fault)
			s.until(5 * time.Minute)
			check()
		})
	}
}

func TestCallsKeepTheirTimeLimitInAnOutage(t *testing.T) {
	for _, fault := range []func(context.Context) error{hangs, failWith(errBroken)} {
		withSite(t, func(s *site) {
			p := s.addServer(0)
			p.setFault("", fault)
			var calls sync.WaitGroup
			for i := range 200 {
				calls.Go(func() {
					ctx, cancel := context.WithTimeout(s.ctx, []time.Duration{300 * time.Millisecond, time.Hour}[i%2])
					defer cancel()
					_, err := p.locks.Schedule(fmt.Sprint("job", i), time.Hour).Try(ctx, s.epoch)
					wantIs(s, err, pawl.ErrUnavailable)
					want(s, "mentions of the outage", strings.Count(fmt.Sprint(err), pawl.ErrUnavailable.Error()), 1)
				})
			}
			calls.Wait()
			if took := time.Since(s.epoch); took > 4*time.Second {
				t.Errorf("the calls took %v", took)
			}
		})
	}
}

// The counts are those of 2392d8fb.
func TestRequestsOfAnOrdinaryTick(t *testing.T) {
	for _, c := range []struct {
		period time.Duration
		nodes  int
		want   int64
	}{{time.Second, 1, 9}, {time.Minute, 1, 9}, {time.Hour, 1, 9 + 3}, {time.Minute, 3, 19}} {
		withSite(t, func(s *site) {
			for range c.nodes {
				s.run(s.addServer(0), "job", 1, c.period, func(context.Context) error { time.Sleep(time.Millisecond); return nil })
			}
			count := func() (n int64) {
				for _, p := range s.servers {
					n += p.requests.Load() - int64(p.Calls("Result")) + p.jobReads.Load()
				}
				return n
			}
			s.until(2*c.period - 500*time.Millisecond)
			before := count()
			s.until(22*c.period - 500*time.Millisecond)
			if got := count() - before; got > 20*c.want {
				t.Errorf("%+v: %d requests for 20 ticks", c, got)
			}
		})
	}
}

// Neither a refusal within the process nor a near shard makes the other responses count as slow.
func TestUnevenLatencyDoesNotHoldAClientBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var mu sync.Mutex
	for name, latency := range map[string]func(name string) time.Duration{
		"a near shard": func(name string) time.Duration {
			if strings.Contains(name, "job1@") || strings.HasSuffix(name, "job1") {
				return 0
			}
			return 250 * time.Millisecond
		},
		"20 to 400 ms": func(string) time.Duration {
			mu.Lock()
			defer mu.Unlock()
			return time.Duration(20+random.IntN(380)) * time.Millisecond
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				p := s.addServer(0)
				p.fault.Store(new(func(ctx context.Context, name string) error { return workFor(latency(name))(ctx, nil) }))
				s.run(p, "job", 500, time.Minute, nothing)
				s.until(2*time.Minute + 30*time.Second)
				s.wantRuns("job", 500, 2*time.Minute, 1)
			})
		})
	}
}

func TestPollsOfASilentShardDoNotStopOthers(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		s.run(p, "failed", 100, day, nothing)
		check := s.keepServing(p)
		s.until(time.Minute)
		p.setFault("failed", hangs)
		s.until(7 * time.Minute) // They check their histories after five minutes.
		check()
	})
}

// One read of the job takes 2.5 s, so its slot passes to the other jobs, whose first requests end after 4 s.
func TestJobThatHasLostItsSlotQueuesBeforeItsNextPart(t *testing.T) {
	for name, c := range map[string]struct {
		slowRead string
		start    func(*site, *pawl.Client)
	}{
		"the start of a node": {"@job-pause:", func(s *site, locks *pawl.Client) { locks.ScheduleOn("job", dailyAt(3)).Run(s.ctx, nothing) }},
		"the start of a run":  {"@job-pause:", func(s *site, locks *pawl.Client) { locks.Schedule("job", 30*time.Second).Run(s.ctx, nothing) }},
		"a try of RunTick":    {"@job:", func(s *site, locks *pawl.Client) { byRunTick(locks.Schedule("job", time.Hour), s.epoch, nothing) }},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				p := s.addServer(0)
				var wasSlow atomic.Bool
				var historyReads atomic.Int32 // after the slow read
				p.fault.Store(new(func(_ context.Context, name string) error {
					switch {
					case strings.Contains(name, "other"):
						time.Sleep(1900 * time.Millisecond)
					case name == c.slowRead+"job" && !wasSlow.Swap(true):
						time.Sleep(2500 * time.Millisecond)
					case name == "@job:job":
						historyReads.Add(1)
					}
					return nil
				}))
				s.jobs.Go(func() { c.start(s, p.locks) })
				s.until(2100 * time.Millisecond)
				for i := range 8 {
					s.jobs.Go(func() { byRunTick(p.locks.Schedule(fmt.Sprint("other", i), time.Hour), s.epoch, nothing) })
				}

				s.until(3900 * time.Millisecond)
				want(s, "reads without a slot", historyReads.Load(), int32(0))
				s.until(25 * time.Second)
				want(s, "it has gone on", historyReads.Load() > 0, true)
			})
		})
	}
}
