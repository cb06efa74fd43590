package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redlock"
)

// plainKeys is a member with the abilities of plain Redis keys: mutexes without tokens.
type plainKeys struct{ driver.Driver }

type tokenlessPlace struct{ driver.Place }

func (k plainKeys) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if r.Kind != driver.Exclusive {
		return nil, errors.ErrUnsupported
	}
	p, err := k.Driver.Enter(ctx, r)
	return tokenlessPlace{p}, err
}

func (p tokenlessPlace) Try(ctx context.Context, span int) (driver.Grant, error) {
	g, err := p.Place.Try(ctx, span)
	g.Token = 0
	return g, err
}

func ownLayout(w *wire) driver.Driver   { return w }
func plainLayout(w *wire) driver.Driver { return plainKeys{w} }

// node returns another process's client over members in the given layout.
func (q quorum) node(t *testing.T, layout func(*wire) driver.Driver) (*pawl.Client, []*wire) {
	var members []driver.Driver
	wires := q.wires()
	for _, w := range wires {
		members = append(members, layout(w))
	}
	d := redlock.New(members, nil)
	c := pawl.New(d).With(pawl.Options{TTL: redlock.DefaultMaxTTL})
	t.Cleanup(func() { c.Close(); d.Close() })
	return c, wires
}

// distant delays each request and each response.
func distant(there, back time.Duration) func(*wire) {
	return func(w *wire) { w.lag, w.delay = there, back }
}

// tryCall is a call that does not wait. It keeps what it acquires for a minute, or until its client is closed.
type tryCall func(ctx context.Context, c *pawl.Client, node int) error

func tryMutex(ctx context.Context, c *pawl.Client, _ int) error {
	_, err := c.Mutex("n").TryLock(ctx)
	return err
}

func tryReadOrWrite(ctx context.Context, c *pawl.Client, node int) (err error) {
	if node == 0 {
		_, err = c.RWMutex("n").TryRLock(ctx)
	} else {
		_, err = c.RWMutex("n").TryLock(ctx)
	}
	return err
}

func tryPermit(limit int) tryCall {
	return func(ctx context.Context, c *pawl.Client, _ int) error {
		_, err := c.Semaphore("n", limit).TryLock(ctx)
		return err
	}
}

func tryTick(ctx context.Context, c *pawl.Client, _ int) error {
	_, err := c.Schedule("job", time.Hour).Try(ctx, time.Now().Truncate(time.Hour))
	return err
}

// race is one call on each of several nodes at the same instant.
type race struct {
	layout  func(*wire) driver.Driver
	call    tryCall
	latency time.Duration // of a message, at most
	faulty  int           // members
	fault   func(*wire)
}

var latencies = []time.Duration{time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond}

// check fails unless exactly one call succeeds. The seed chooses the number of nodes, their distances from the members,
// and which members have the fault.
func (r race) check(t *testing.T, q quorum, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	down := random.Perm(len(q))[:r.faulty]
	latency := func() time.Duration { return time.Duration(random.Int64N(int64(r.latency))) }
	var winners atomic.Int32
	var wg sync.WaitGroup
	for node := range 2 + random.IntN(6) {
		c, wires := q.node(t, r.layout)
		for _, w := range wires {
			w.set(distant(latency(), latency()))
		}
		for _, i := range down {
			wires[i].set(r.fault)
		}
		wg.Go(func() {
			switch err := r.call(t.Context(), c, node); {
			case err == nil:
				winners.Add(1)
			case !errors.Is(err, pawl.ErrHeld):
				t.Errorf("seed %d: node %d: %v", seed, node, err)
			}
		})
	}
	wg.Wait()
	if n := winners.Load(); n == 0 {
		t.Errorf("seed %d: nobody won", seed)
	} else if n > 1 {
		t.Errorf("VIOLATION: seed %d: %d won", seed, n)
	}
}

func TestOneOfSimultaneousTriesSucceeds(t *testing.T) {
	calls := []struct {
		name   string
		layout func(*wire) driver.Driver
		call   tryCall
	}{
		{"mutex", ownLayout, tryMutex},
		{"plain mutex", plainLayout, tryMutex},
		{"read-write", ownLayout, tryReadOrWrite},
		{"semaphore", ownLayout, tryPermit(1)},
		{"tick", ownLayout, tryTick},
		{"plain tick", plainLayout, tryTick},
	}
	faults := map[string]func(*wire){"healthy": healthy, "refusing": refusing, "silent": silent}
	for _, c := range calls {
		for name, fault := range faults {
			t.Run(c.name+", a minority "+name, func(t *testing.T) {
				for seed := range uint64(12) {
					bubble(t, func(t *testing.T) {
						r := race{layout: c.layout, call: c.call, latency: latencies[seed%3], faulty: 1 + int(seed%4/3),
							fault: fault}
						r.check(t, backends(3+2*int(seed%2)), seed)
					})
				}
			})
		}
	}
}

// Every refusal names the holder of the other permit, who is not the reason for it.
func TestOneOfSimultaneousTriesGetsTheLastPermit(t *testing.T) {
	for seed := range uint64(24) {
		bubble(t, func(t *testing.T) {
			q := backends(3 + 2*int(seed%2))
			holder, _ := q.node(t, ownLayout)
			if err := tryPermit(2)(t.Context(), holder, 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			r := race{layout: ownLayout, call: tryPermit(2), latency: latencies[seed%3], faulty: int(seed % 4 / 3),
				fault: silent}
			r.check(t, q, seed)
		})
	}
}

// A process has died with the vote of one member.
func TestOneOfSimultaneousTriesSucceedsBesideADeadVote(t *testing.T) {
	for seed := range uint64(24) {
		bubble(t, func(t *testing.T) {
			q := backends(3 + 2*int(seed%2))
			get(t, q[seed%3].Share(), withID([]string{"0:1", "z:1"}[seed/6%2]))
			race{layout: ownLayout, call: tryMutex, latency: 5 * time.Millisecond}.check(t, q, seed)
		})
	}
}

func withID(id string) func(*driver.Request) { return func(r *driver.Request) { r.ID = id } }

func TestRefusalTakesOneRoundTrip(t *testing.T) {
	for name, call := range map[string]tryCall{"mutex": tryMutex, "semaphore": tryPermit(1)} {
		for _, fault := range []func(*wire){healthy, refusing, silent} {
			bubble(t, func(t *testing.T) {
				q := backends(3)
				holder, _ := q.node(t, ownLayout)
				if err := call(t.Context(), holder, 0); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				c, wires := q.client(t, equidistant)
				wires[2].set(fault)
				began := time.Now()
				wantIs(t, name, call(t.Context(), c, 1), pawl.ErrHeld)
				if took, n := time.Since(began), wires[0].Calls("Try"); took > roundTrip || n != 1 {
					t.Errorf("%s: a refusal took %v and %d requests to a member", name, took, n)
				}
			})
		}
	}
}

// The holder has two of three members, and one of them is down. That looks like a split vote, but does not change.
func TestHolderOfABareMajorityIsReportedPromptly(t *testing.T) {
	for _, id := range []string{"0:1", "z:1"} {
		for _, fault := range []func(*wire){refusing, silent} {
			for _, timeout := range []time.Duration{time.Minute, 60 * time.Millisecond} {
				bubble(t, func(t *testing.T) {
					q := backends(3)
					get(t, q[0].Share(), withID(id))
					get(t, q[1].Share(), withID(id))
					c, wires := q.client(t, equidistant)
					wires[0].set(fault)
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					began := time.Now()
					what := fmt.Sprintf("holder %s, timeout %v", id, timeout)
					wantIs(t, what, tryMutex(ctx, c, 0), pawl.ErrHeld)
					if took := time.Since(began); took > 200*time.Millisecond+2*roundTrip {
						t.Errorf("%s: it took %v", what, took)
					}
					time.Sleep(2 * roundTrip)
					if n := q.holds("n"); n != 2 {
						t.Errorf("%s: %d members have a hold, want the holder's 2", what, n)
					}
				})
			}
		}
	}
}

// The time for the contest ends while a poll is in flight, which gets the last vote.
func TestPollInFlightDecidesAContest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		rival := q[1].Share()
		vote, _ := get(t, rival, withID("z:1"))
		c, wires := q.client(t, equidistant)
		wires[0].set(refusing)
		time.AfterFunc(roundTrip/2, func() {
			rival.Release(t.Context(), vote, driver.End{})
			wires[1].set(slow(7 * roundTrip))
		})
		time.AfterFunc(2*roundTrip, func() { wires[1].set(healthy) })
		ctx, cancel := context.WithTimeout(t.Context(), 10*roundTrip)
		defer cancel()
		if err := tryMutex(ctx, c, 0); err != nil {
			t.Error(err)
		}
	})
}

// Permits need all three members, so a waiter that two of them have voted for is no holder, and its rival must not
// wait for its release.
func TestWaiterWithOnePermitVoteYieldsSoon(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const oneWay = 10 * time.Millisecond
		all := func(r *driver.Request) { r.Kind, r.Permits, r.Limit, r.Wait = driver.Permits, 2, 2, true }
		q := backends(3)
		rival := request(all)
		for _, member := range q[:2] {
			try(t, member.Share(), rival)
		}
		d, wires := q.process(t, nil)
		for _, w := range wires {
			w.set(distant(oneWay, oneWay))
		}
		_, _, _, err := try(t, d, request(all))
		wantIs(t, "Try", err, driver.ErrHeld)
		time.Sleep(4 * oneWay)
		if n := q[2:].holds("n"); n > 0 {
			t.Error("the waiter still has its vote after two round trips")
		}
		time.Sleep(time.Second) // for the requests in flight
	})
}

// A rival leaves a bare majority, of which one member falls silent between its vote and its confirmation.
func TestTryLockReplacesAVoterThatFallsSilent(t *testing.T) {
	for _, members := range []int{3, 5} {
		bubble(t, func(t *testing.T) {
			q := backends(members)
			for _, member := range q[members/2+1:] {
				rival := member.Share()
				vote, _ := get(t, rival, withID("z:1"))
				time.AfterFunc(5*roundTrip, func() { rival.Release(t.Context(), vote, driver.End{}) })
			}
			c, wires := q.client(t, equidistant)
			time.AfterFunc(roundTrip/2, func() { wires[0].set(silent) })
			if err := tryMutex(t.Context(), c.With(pawl.Options{TTL: 30 * time.Second}), 0); err != nil {
				t.Errorf("%d members: %v", members, err)
			}
		})
	}
}

// A member that has refused falls silent during the contest. Its timeout is as long as the whole attempt.
func TestSilentPollIsNoOutage(t *testing.T) {
	for _, latency := range []time.Duration{roundTrip, 6 * roundTrip, 20 * roundTrip} {
		for _, timeout := range []time.Duration{time.Minute, 300*time.Millisecond + latency} {
			bubble(t, func(t *testing.T) {
				q := backends(3)
				get(t, q[1].Share(), withID("y:1"))
				get(t, q[2].Share(), withID("z:1"))
				c, wires := q.client(t, func(int) time.Duration { return latency - roundTrip })
				time.AfterFunc(latency-roundTrip/4, func() { wires[1].set(silent) })
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				err := tryMutex(ctx, c.With(pawl.Options{TTL: 30 * time.Second}), 0)
				wantIs(t, fmt.Sprintf("TryLock at a latency of %v with a timeout of %v", latency, timeout), err, pawl.ErrHeld)
				wires[1].set(healthy)
				time.Sleep(5 * time.Second) // for the request in flight
				if n := q[:1].holds("n"); n != 0 {
					t.Error("its vote was not released")
				}
			})
		}
	}
}
