package spec

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// These tests are about jobs with more outstanding ticks than a list shows.

// everyMinute is plan.Every(time.Minute) in a form that pawl does not recognize.
var everyMinute = planFunc(func(t time.Time) time.Time { return t.Truncate(time.Minute).Add(time.Minute) })

// unevenMinutes has ticks one and two minutes apart, in turn.
var unevenMinutes = planFunc(func(t time.Time) time.Time {
	for t = everyMinute(t); t.Minute()%3 == 2; {
		t = t.Add(time.Minute)
	}
	return t
})

func (f *fleet) minute(n int) time.Time { return f.epoch.Add(time.Duration(n) * time.Minute) }

// failingBefore returns a job that fails before a minute, and otherwise calls fn.
func (f *fleet) failingBefore(minute int, fn jobFunc) jobFunc {
	return func(ctx context.Context, n *jobNode) error {
		if time.Now().Before(f.minute(minute)) {
			return errNoPaper
		}
		return fn(ctx, n)
	}
}

// erratically fails and panics in turn, so that each tick needs a series of its own.
func erratically(ctx context.Context, _ *jobNode) error {
	if pawl.Tick(ctx).Minute()%2 == 0 {
		panic("no paper")
	}
	return errNoPaper
}

// wantEachOnce checks that each tick of p between two minutes has succeeded once.
func (f *fleet) wantEachOnce(r *successes, p pawl.Plan, first, last int) {
	f.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	var never, again int
	for tick := p.Next(f.minute(first).Add(-1)); !tick.After(f.minute(last)); tick = p.Next(tick) {
		never += max(1-len(r.at[tick.UTC()]), 0)
		again += max(len(r.at[tick.UTC()])-1, 0)
	}
	want(f.t, "ticks without a success", never, 0)
	wantSafe(f.t, "repeated successes", again, 0)
}

func TestOneRequestRepairsAnyNumberOfTicks(t *testing.T) {
	for name, p := range map[string]pawl.Plan{"period": plan.Every(time.Minute), "cron": everyMinute, "uneven": unevenMinutes} {
		for _, trouble := range []string{"failures", "downtime"} {
			t.Run(name+"/"+trouble, func(t *testing.T) {
				withFleet(t, func(t *testing.T, f *fleet) {
					var r successes
					n := f.startOn(p, f.failingBefore(241, r.fn))
					if trouble == "downtime" {
						f.until("90s")
						n.shutDown()
						f.until("241m30s")
						f.startOn(p, r.fn)
					}
					f.until("242m5s")
					f.rerunAll()
					f.until("243m")
					f.wantEachOnce(&r, p, 1, 242)
					f.wantOutstanding("")
				})
			})
		}
	}
}

func TestLongDowntimeIsCountedAndCostsNoRoom(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		p := plan.Every(time.Second)
		f.startOn(p, succeed).shutDown()
		f.until("120h")
		f.startOn(p, succeed).shutDown()

		const missed = 120*3600 - 1
		job := f.job()
		want(t, "the counts", job.Ticks, pawl.TickCounts{Outstanding: missed})
		listed := job.OutstandingTicks()
		want(t, "listed ticks", len(listed), 200)
		want(t, "the latest", listed[0].Tick, f.at(120).Add(-time.Second))
		want(t, "the oldest", listed[199].Tick, f.epoch.Add(time.Second))
		for r := range job.AllOutstandingTicks() {
			want(t, "the first of all", r, listed[199])
			break
		}

		want(t, "the dismissal", f.act(f.observer.DismissTicks, pawl.TickSelection{Tick: f.at(7)}), "7#0 skipped dismissed")
		wantIs(t, f.rerun(9, 0), nil)
		want(t, "the counts after those", f.job().Ticks, pawl.TickCounts{Outstanding: missed - 1, Requested: 1})
		want(t, "the listed request", f.describe(f.job().OutstandingTicks()[100:101]), "9#0 skipped requested")
		f.rerunAll()
		want(t, "the first tick of a series has an entry", f.hasEntry("@job-request:job@2000-01-01T00:00:01Z"), false)
		want(t, "the counts after a request", f.job().Ticks, pawl.TickCounts{Outstanding: missed - 1, Requested: missed - 1})
		f.dismissAll()
		want(t, "the counts after a dismissal", f.job().Ticks, pawl.TickCounts{})
		want(t, "one of them", f.act(f.observer.RerunTicks, pawl.TickSelection{Tick: f.at(50)}), "50#0 skipped requested")
		want(t, "the counts at the end", f.job().Ticks, pawl.TickCounts{Outstanding: 1, Requested: 1})

		for name, limit := range map[string]int{"@job:job": 2 << 10, "@job-rerun:job": 6 << 10} {
			if entry, err := f.backend.Result(t.Context(), name); err != nil || len(entry.Value) > limit {
				t.Errorf("%s has %d bytes: %v", name, len(entry.Value), err)
			}
		}
	})
}

func TestEarlierTicksThatSomebodyChoseToSkipAreNotOutstanding(t *testing.T) {
	for _, p := range []pawl.Plan{plan.Every(time.Minute), everyMinute} {
		for o, outstanding := range map[pawl.ScheduleOptions]int{{}: 400 - 1 - 1 - 50, {SkipMissed: true}: 0} {
			withFleet(t, func(t *testing.T, f *fleet) {
				runFor := func(d time.Duration) {
					n := f.add(pawl.Options{})
					n.plan = p
					n.run(o, succeed)
					time.Sleep(d)
					n.shutDown()
				}
				runFor(90 * time.Second)
				f.until("100m30s")
				f.pause()
				f.until("150m30s")
				f.resume()
				f.until("400m30s")
				runFor(time.Minute)
				for range 10 { // The entry of the pause forgets that one.
					f.pause()
					f.resume()
				}
				want(t, "the counts", f.job().Ticks, pawl.TickCounts{Outstanding: outstanding})
			})
		}
	}
}

// Counting the ticks of a plan that is no fixed period stops at 20,000.
func TestTicksOfAVeryLongDowntimeAreDropped(t *testing.T) {
	everySecond := planFunc(func(t time.Time) time.Time { return t.Truncate(time.Second).Add(time.Second) })
	for _, isPaused := range []bool{false, true} {
		withFleet(t, func(t *testing.T, f *fleet) {
			n := f.startOn(everySecond, succeed)
			f.until("1500ms")
			n.shutDown()
			counts := pawl.TickCounts{Outstanding: 20_100, Dropped: 1498, FirstDropped: f.epoch.Add(20_002 * time.Second),
				LastDropped: f.at(6).Add(-101 * time.Second)}
			if isPaused {
				f.pause()
				f.until("5h59m59.5s")
				f.resume()
				counts = pawl.TickCounts{}
			}
			f.until("6h")
			f.startOn(everySecond, succeed).shutDown()
			want(t, "the counts", f.job().Ticks, counts)
		})
	}
}

func TestDismissedTickOfManyCanBeRerun(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var r successes
		f.startOn(plan.Every(time.Minute), f.failingBefore(101, r.fn))
		f.until("100m30s")
		f.act(f.observer.DismissTicks, pawl.TickSelection{Tick: f.minute(50)})
		f.until("105m30s")
		wantIs(t, f.rerunAt("50m", 1), nil)
		f.until("106m")
		f.wantEachOnce(&r, everyMinute, 50, 50)
	})
}

func TestRerunThatFailsAgainNeedsAnotherRequest(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		fn, calls := counted(failJob)
		f.startOn(plan.Every(time.Minute), fn)
		f.until("130m5s")
		for _, minute := range []string{"10m", "12m", "14m"} { // Their neighbours are then one attempt behind.
			wantIs(t, f.rerunAt(minute, 1), nil)
		}
		f.until("150m5s")
		f.rerunAll()
		f.until("150m55s")
		wantCalls(t, calls, 2*150+3)
		want(t, "the counts", f.job().Ticks, pawl.TickCounts{Outstanding: 150})
	})
}

// A request would otherwise lapse after 90 minutes.
func TestRequestLastsWhileNodesRerunEarlierTicks(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var r successes
		p := plan.Every(time.Minute)
		f.startOn(p, r.fn).shutDown()
		f.until("151m")
		f.startOn(p, func(ctx context.Context, n *jobNode) error {
			time.Sleep(35 * time.Second)
			return r.fn(ctx, n)
		})
		f.rerunAll()
		f.until("400m50s")
		f.wantEachOnce(&r, p, 1, 400)
	})
}

func TestRequestForManyTicksLapsesWithoutANode(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		p := plan.Every(time.Minute)
		f.startOn(p, succeed).shutDown()
		f.until("301m")
		f.startOn(p, succeed).shutDown()
		f.rerunAll()
		f.until("390m")
		want(t, "requests", f.job().Ticks.Requested, 300)
		f.until("391m")
		want(t, "requests after 30 ticks and an hour", f.job().Ticks.Requested, 0)
	})
}

func TestEarlierTickThatOnlySeemsSkippedIsNotRerun(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var r successes
		p := plan.Every(10 * time.Second)
		f.startOn(p, r.fn).shutDown()
		f.until("5m")
		unreported := f.add(pawl.Options{})
		unreported.plan = p
		unreported.onHistory(func(context.Context) error { return pawl.ErrDenied })
		unreported.run(pawl.ScheduleOptions{}, r.fn)
		f.until("10m5s")
		unreported.shutDown()

		f.until("50m")
		f.startOn(p, r.fn)
		f.rerunAll()
		f.until("51m5s")
		f.wantEachOnce(&r, p, 1, 51)
	})
}

// The node cannot store the history for a while, although its runs succeed.
func TestManyUnreportedSuccessesAreNotRerun(t *testing.T) {
	for minutes, dropped := range map[int]int{25: 0, 85: 121} {
		withFleet(t, func(t *testing.T, f *fleet) {
			var r successes
			p := plan.Every(10 * time.Second)
			n := f.startOn(p, r.fn)
			f.until("15s")
			n.onHistory(func(context.Context) error { return pawl.ErrDenied })
			f.until(fmt.Sprint(minutes, "m15s"))
			n.history.Store(nil)
			time.Sleep(10 * time.Second)
			n.shutDown()
			got := f.job().Ticks
			want(t, "outstanding ticks", got.Outstanding, 0)
			want(t, "dropped ticks", got.Dropped, dropped)
		})
	}
}

// The history loses a run of the last tick, while the node needs longer than a record usually lasts to reach that.
func TestRecordOfARerunOutlastsItsRequest(t *testing.T) {
	for _, kind := range []string{"skipped", "failed"} {
		withFleet(t, func(t *testing.T, f *fleet) {
			var r successes
			p := plan.Every(time.Minute)
			call := func(minute int, fn jobFunc) error {
				return byRunTick(f.observer.ScheduleOn("job", p), f.minute(minute), func(ctx context.Context) error { return fn(ctx, nil) })
			}
			f.startOn(p, r.fn).shutDown()
			f.until("98m")
			if kind == "failed" {
				wantIs(t, call(98, failJob), errNoPaper)
			}
			f.until("99m")
			f.startOn(p, r.fn).shutDown()
			f.rerunAll()
			stale, err := f.backend.Result(t.Context(), "@job:job")
			wantIs(t, err, nil)
			wantIs(t, call(98, r.fn), nil)
			wantIs(t, f.backend.PutResult(t.Context(), stale.Name, append([]byte("01"), stale.Value[2:]...), day), nil)

			f.startOn(p, func(ctx context.Context, n *jobNode) error {
				time.Sleep(40 * time.Second)
				return r.fn(ctx, n)
			})
			f.until("330m50s")
			f.wantEachOnce(&r, p, 1, 330)
		})
	}
}

func TestOnlyARunThatMayServeARequestHasALongerRecord(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		o := pawl.ScheduleOptions{Retries: 1}
		f.call(o, 0, failJob)
		f.start(o, failJob)
		f.until("1m")
		f.rerunAll()
		f.until("2m")
		for claim, isLonger := range map[string]bool{"": false, "rerun-2@": false, "rerun-3@": true} {
			record, err := f.backend.Result(t.Context(), "job@"+claim+"2000-01-01T00:00:00Z")
			wantIs(t, err, nil)
			want(t, "the record "+claim+" lasts a day longer", record.Remaining > 31*time.Hour, isLonger)
		}
	})
}

func TestScatteredRerunsCostNoLongSeries(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		p := plan.Every(time.Minute)
		f.startOn(p, succeed).shutDown()
		f.until("5000m")
		f.startOn(p, succeed)
		for i := range 64 {
			wantIs(t, f.observer.RerunJob(t.Context(), "job", f.minute(4000+3*i), 0), nil)
		}
		f.until("5001m30s")
		want(t, "the counts", f.job().Ticks, pawl.TickCounts{Outstanding: 4999 - 64 - 4, Dropped: 4,
			FirstDropped: f.minute(4001), LastDropped: f.minute(4005)})
	})
}

func TestDroppedTicksAreCountedUntilTheyAreDismissed(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var mu sync.Mutex
		fn := erratically
		f.startOn(plan.Every(time.Minute), func(ctx context.Context, n *jobNode) error {
			mu.Lock()
			defer mu.Unlock()
			return fn(ctx, n)
		})
		f.until("199m30s")
		dropped := pawl.TickCounts{Dropped: 29, FirstDropped: f.minute(1), LastDropped: f.minute(29)}
		counts := dropped
		counts.Outstanding = 169
		f.act(f.observer.DismissTicks, pawl.TickSelection{Tick: f.minute(199)})
		want(t, "the counts", f.job().Ticks, counts)
		wantText(t, f.rerunAt("29m", 1), "has had no room for it")

		mu.Lock()
		fn = succeed
		mu.Unlock()
		f.rerunAll()
		f.until("201m30s")
		f.act(f.observer.DismissTicks, pawl.TickSelection{All: true, Attempt: new(1)})
		f.act(f.observer.DismissTicks, pawl.TickSelection{All: true, DryRun: true})
		want(t, "the counts after the repair", f.job().Ticks, dropped)
		wantText(t, f.rerunAt("29m", 1), "has had no room for it")
		f.dismissAll()
		f.until("310m30s")
		want(t, "the counts after the dismissal", f.job().Ticks, pawl.TickCounts{})

		wantIs(t, f.rerunAt("199m", 1), nil) // No other dismissal keeps the actions then.
		before, _ := f.backend.Result(t.Context(), "@job-rerun:job")
		want(t, "the dismissal lasts for years", before.Remaining > 1000*day, true)
		f.until("311m30s")
		f.dismissAll()
		after, _ := f.backend.Result(t.Context(), "@job-rerun:job")
		want(t, "the actions after a needless dismissal", string(after.Value), string(before.Value))
	})
}

func TestOnlyOutstandingTicksCountAsDropped(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.startOn(plan.Every(time.Minute), erratically)
		f.until("199m30s")
		f.dismissAll()
		wantIs(t, f.rerunAt("30m", 1), nil)
		f.until("368m30s")
		want(t, "the counts while dismissed ticks make room", f.job().Ticks, pawl.TickCounts{Outstanding: 170})
		f.until("370m30s")
		want(t, "the counts", f.job().Ticks, pawl.TickCounts{Outstanding: 170, Dropped: 2, FirstDropped: f.minute(30), LastDropped: f.minute(200)})
	})
}

// The record of such a tick outlasts its state.
func TestDroppedTickIsNotCalledSucceeded(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var failed []time.Time
		f.startOn(plan.Every(time.Second), func(ctx context.Context, _ *jobNode) error {
			tick := pawl.Tick(ctx)
			if time.Since(f.epoch) < 200*time.Second {
				failed = append(failed, tick)
				if tick.Second()%2 == 0 {
					panic("no paper")
				}
				return errNoPaper
			}
			return nil
		})
		f.until("199500ms")
		f.dismissAll()
		f.until("210s")
		f.nodes[0].shutDown()
		for _, tick := range failed {
			_, err := f.observer.RerunTicks(t.Context(), "job", pawl.TickSelection{Tick: tick, DryRun: true})
			if strings.Contains(errText(err), "has succeeded") {
				t.Fatalf("VIOLATION: %v", err)
			}
		}
	})
}

func TestSeparateActionsOfOneJobAreLimited(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		p := plan.Every(time.Minute)
		f.startOn(p, succeed).shutDown()
		f.until("50h")
		f.startOn(p, succeed).shutDown()
		var ranges []string
		for i := range 1000 {
			ranges = append(ranges, fmt.Sprintf(`{"tick":%q}`, plan.Format(f.minute(2+2*i))))
		}
		actions := fmt.Sprintf(`%019d{"dismissed":[%s]}`, 1, strings.Join(ranges, ","))
		wantIs(t, f.backend.PutResult(t.Context(), "@job-rerun:job", []byte(actions), day), nil)

		f.refused(f.observer.DismissTicks, pawl.TickSelection{Tick: f.at(40)}, "1000 separate", "select all")
		f.rerunAll()
		f.dismissAll()
		wantIs(t, f.rerun(40, 0), nil)
	})
}

func TestRerunOfManyMissedTicksNeedsFewRoundTrips(t *testing.T) {
	withSite(t, func(s *site) {
		run := func() {
			wantIs(s, byRunTick(s.operator.Schedule("job", time.Hour), time.Now().Truncate(time.Hour), nothing), nil)
		}
		run()
		s.until(100 * time.Hour)
		run()

		operator, start := s.addServer(0), time.Now()
		operator.roundTrip.Store(int64(100 * time.Millisecond))
		ticks, err := operator.locks.RerunTicks(s.ctx, "job", pawl.TickSelection{All: true})
		wantIs(s, err, nil)
		want(s, "requested ticks", len(ticks), 99)
		if roundTrips := time.Since(start) / (100 * time.Millisecond); roundTrips > 16 {
			s.Errorf("%d round trips", roundTrips)
		}
	})
}

func TestCallThatFindsItsTickDoneReadsNoNeedlessRequests(t *testing.T) {
	for name, c := range map[string]struct {
		act   func(*fleet)
		until string
	}{
		"all are dismissed": {func(f *fleet) { f.dismissAll() }, "92h"},
		"all are requested": {func(f *fleet) { f.rerunAll() }, "92h"},
		"all have lapsed":   {func(f *fleet) { f.rerunAll() }, "123h"},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				var o pawl.ScheduleOptions
				f.call(o, 0, succeed)
				f.until("91h")
				f.call(o, 0, succeed)
				c.act(f)
				f.until(c.until)
				f.call(o, 0, succeed)
				f.wantRefusal(o, 0, "succeeded")
				want(t, "reads", f.nodes[len(f.nodes)-1].reads.Load(), int64(4))
			})
		})
	}
}
