package spec

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// These tests have a retry that arrives during an outage, so that its caller has never seen the holder.

// charge is the Once of a payment whose work ends at a time after the epoch. Each call returns the number of a run.
type charge struct {
	*site
	key  string
	ends time.Duration
	runs atomic.Int32
}

func (c *charge) call(locks *pawl.Client) (int32, error) {
	return pawl.Once(c.ctx, locks, c.key, day, func(context.Context) (int32, error) {
		run := c.runs.Add(1)
		time.Sleep(time.Until(c.epoch.Add(c.ends)))
		return run, nil
	})
}

// retry calls until it has a result, which has to be that of the first run.
func (c *charge) retry(locks *pawl.Client, arrival time.Duration) {
	time.Sleep(time.Until(c.epoch.Add(arrival)))
	run, err := c.call(locks)
	for err != nil && time.Since(c.epoch) < 10*time.Minute {
		time.Sleep(100 * time.Millisecond)
		run, err = c.call(locks)
	}
	if run != 1 {
		c.Errorf("%sa retry at %v gets run %d: %v", testkit.ViolationIf(run > 1), arrival, run, err)
	}
}

// chargeAndRetry starts charges on first, and a retry of each on second. It returns when all retries have their results.
func (s *site) chargeAndRetry(first *server, second *pawl.Client, ends time.Duration, arrivals ...time.Duration) {
	var retries sync.WaitGroup
	for i, arrival := range arrivals {
		c := &charge{site: s, key: fmt.Sprint("charge", i), ends: ends}
		s.jobs.Go(func() { c.call(first.locks) })
		retries.Go(func() { c.retry(second, arrival) })
	}
	retries.Wait()
}

// eachSecond returns the whole seconds of a period.
func eachSecond(from, until time.Duration) (times []time.Duration) {
	for at := from; at < until; at += time.Second {
		times = append(times, at)
	}
	return times
}

func TestRetryThatArrivesInALongOutageRepeatsNoOnce(t *testing.T) {
	for _, wait := range []time.Duration{0, 2 * time.Second, 100 * time.Millisecond} {
		t.Run(fmt.Sprint("wait=", wait), func(t *testing.T) {
			eachOutage(t, func(s *site, kind string) {
				first, second := s.addServer(0), s.addServer(0)
				s.outage(kind, time.Second, 59*time.Second, first, second)
				s.chargeAndRetry(first, second.locks.With(pawl.Options{Wait: wait}), 2*time.Second, eachSecond(3*time.Second, 65*time.Second)...)
			})
		})
	}
}

// The outage begins just before the first renewal, so the holds have two thirds of their TTL left.
func TestOutageOfAnyLengthRepeatsNoOnce(t *testing.T) {
	const begin = 9 * time.Second
	for _, length := range eachSecond(12*time.Second, 26*time.Second) {
		t.Run(fmt.Sprint(length), func(t *testing.T) {
			eachOutage(t, func(s *site, kind string) {
				first, second := s.addServer(0), s.addServer(0)
				s.outage(kind, begin, begin+length, first, second)
				s.chargeAndRetry(first, second.locks, begin+time.Second, eachSecond(begin+time.Millisecond, begin+length)...)
			})
		})
	}
}

// The retries arrive when the backend is back, but the first replica needs 3 s longer to reach it.
func TestOutageCountsWhicheverLockHasMetIt(t *testing.T) {
	for name, use := range map[string]func(context.Context, *pawl.Client){
		"acquisitions": func(ctx context.Context, locks *pawl.Client) {
			for range 4 {
				time.Sleep(9 * time.Second)
				locks.Mutex("stock").TryLock(ctx)
			}
		},
		"renewals": func(ctx context.Context, locks *pawl.Client) {
			locks.With(pawl.Options{TTL: 50 * time.Second}).Mutex("stock").Do(ctx, takes(time.Minute))
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachOutage(t, func(s *site, kind string) {
				first, second := s.addServer(0), s.addServer(0)
				s.outage("refusing", time.Second, 43*time.Second, first)
				s.outage(kind, time.Second, 40*time.Second, second)
				s.jobs.Go(func() { use(s.ctx, second.locks) })
				s.chargeAndRetry(first, second.locks, 2*time.Second, 41*time.Second)
			})
		})
	}
}

// Other names are served all the time, and those calls are not delayed while the shard is down.
func TestRetryThatWaitsLongForItsShardRepeatsNoOnce(t *testing.T) {
	withSite(t, func(s *site) {
		first, second := s.addServer(0), s.addServer(0)
		s.outage("refusing", time.Second, 43*time.Second, first)
		second.setFault("charge", failWith(errBroken))
		time.AfterFunc(40*time.Second, func() { second.setFault("", nil) })
		s.jobs.Go(func() {
			for range 39 {
				time.Sleep(time.Second)
				want(s, "the delay of another shard", s.delayOfNewOnce(second.locks), time.Duration(0))
			}
		})
		s.chargeAndRetry(first, second.locks, 2*time.Second, 20*time.Second)
	})
}

// delayOfNewOnce returns how long a Once takes whose key nobody has used.
func (s *site) delayOfNewOnce(locks *pawl.Client) time.Duration {
	s.Helper()
	began := time.Now()
	_, err := pawl.Once(s.ctx, locks, fmt.Sprint("new at ", began), day, func(context.Context) (int, error) { return 1, nil })
	wantIs(s, err, nil)
	return time.Since(began)
}

// lockDuring lets p wait for a mutex throughout an outage that begins now.
func (s *site) lockDuring(p *server, kind string, length time.Duration) {
	s.Helper()
	p.setFault("", outages[kind](time.Now().Add(length)))
	time.AfterFunc(length, func() { p.setFault("", nil) })
	wantIs(s, p.locks.With(pawl.Options{TTL: time.Minute}).Mutex("stock").Do(s.ctx, nothing), nil)
}

func TestShortFailuresDelayNoNewOnce(t *testing.T) {
	for _, kind := range []string{"refusing", "frozen"} {
		t.Run(kind, func(t *testing.T) {
			withSite(t, func(s *site) {
				p := s.addServer(0)
				for range 5 {
					s.lockDuring(p, kind, 13*time.Second)
				}
				before := p.requests.Load()
				want(s, "the delay", s.delayOfNewOnce(p.locks), time.Duration(0))
				want(s, "the requests", p.requests.Load()-before, int64(2))
			})
		})
	}
}

func TestShortFailureDelaysOnlyAOnceWhoseHolderWasSeen(t *testing.T) {
	withSite(t, func(s *site) {
		first, second := s.addServer(0), s.addServer(0)
		s.outage("refusing", 5*time.Second, 35*time.Second, first)
		s.outage("refusing", 25*time.Second, 32*time.Second, second)
		s.jobs.Go(func() {
			time.Sleep(34 * time.Second)
			want(s, "the delay of another key", s.delayOfNewOnce(second.locks), time.Duration(0))
		})
		s.chargeAndRetry(first, second.locks, 6*time.Second, time.Second)
	})
}

// The backend has responded to others while the request was waiting.
func TestRequestThatHangsAloneIsNoOutage(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		p.setFault("hung", hangs)
		s.jobs.Go(func() { p.locks.Mutex("hung").Lock(s.ctx) })
		for range 30 {
			time.Sleep(time.Second)
			want(s, "the delay", s.delayOfNewOnce(p.locks.With(pawl.Options{TTL: 6 * time.Second})), time.Duration(0))
		}
	})
}

func TestLatencyIsNoOutage(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		p.setFault("stock", takes(900*time.Millisecond))
		wantIs(s, p.locks.Mutex("stock").Do(s.ctx, nothing), nil)
		want(s, "the delay", s.delayOfNewOnce(p.locks.With(pawl.Options{TTL: time.Second})), time.Duration(0))
	})
}

// The client sends nothing between its failures, or after them.
func TestIdleTimeIsNoOutage(t *testing.T) {
	for name, pauses := range map[string][]time.Duration{
		"after a failure":      {25 * time.Second},
		"between two failures": {time.Minute, time.Second},
		"after a long outage":  {10 * time.Second, 10 * time.Second, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				p := s.addServer(0)
				for _, pause := range pauses {
					p.setFault("", failWith(errBroken))
					_, err := p.locks.Mutex("stock").TryLock(s.ctx)
					wantIs(s, err, pawl.ErrUnavailable)
					p.setFault("", nil)
					time.Sleep(pause)
				}
				want(s, "the delay", s.delayOfNewOnce(p.locks), time.Duration(0))
			})
		})
	}
}

func TestLongOutageDelaysOnlyNewRunsAndOnlyForTenSeconds(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		done := &charge{site: s, key: "done"}
		done.retry(p.locks, 0)
		s.lockDuring(p, "refusing", 20*time.Second)
		back := time.Now()

		done.retry(p.locks, 0)
		wantIs(s, p.locks.Mutex("stock").Do(s.ctx, nothing), nil)
		wantIs(s, byTry(p.locks.Schedule("job", time.Hour), s.epoch, nothing), nil)
		want(s, "the delay with a TTL of a minute", s.delayOfNewOnce(p.locks.With(pawl.Options{TTL: time.Minute})), time.Duration(0))
		want(s, "the delay of a result, a mutex and a tick", time.Since(back), time.Duration(0))

		s.lockDuring(p, "refusing", time.Second) // It neither ends the delay nor prolongs it.
		before := p.requests.Load()
		s.delayOfNewOnce(p.locks)
		want(s, "the end of the delay", time.Since(back), 10*time.Second)
		if requests := p.requests.Load() - before; requests > 8 {
			t.Errorf("a delayed Once sends %d requests", requests)
		}
		want(s, "a later delay", s.delayOfNewOnce(p.locks), time.Duration(0))
	})
}

func TestDelayedOnceKeepsItsWaitWhileItsReleaseHangs(t *testing.T) {
	inWorld(t, func(t *world) {
		c, wire := t.process()
		wire.all("Try", fault{Never: true, Err: errCertain})
		time.AfterFunc(20*time.Second, wire.heal)
		wantIs(t, c.Mutex("stock").Do(t.Context(), nothing), nil)

		wire.all("Release", fault{Never: true, Hang: true})
		began := time.Now()
		_, err := pawl.Once(t.Context(), c.With(pawl.Options{Wait: time.Second}), "x", day, func(context.Context) (int, error) { return 1, nil })
		wantIs(t, err, pawl.ErrUnavailable)
		want(t, "the wait", time.Since(began), time.Second)
		wire.heal()
	})
}

// All other requests of the client fail, so it cannot tell that the backend works between those of the Once.
func TestFailingNameDelaysAOnceOnlyOnce(t *testing.T) {
	withSite(t, func(s *site) {
		p := s.addServer(0)
		p.setFault("failed", failWith(errBroken))
		s.jobs.Go(func() { p.locks.With(pawl.Options{TTL: time.Hour}).Mutex("failed").Lock(s.ctx) })
		s.until(10 * time.Second)
		want(s, "the delay", s.delayOfNewOnce(p.locks.With(pawl.Options{TTL: 5 * time.Second})), 10*time.Second)
	})
}
