package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redlock"
)

func nothing(context.Context) error { return nil }

// Unlock does not wait for a slow member, so the next request can overtake the release there.
func TestOnlyUserOfANameIsNeverRefused(t *testing.T) {
	for name, layout := range map[string]func(*wire) driver.Driver{"own": ownLayout, "plain": plainLayout} {
		for _, slowest := range []time.Duration{60 * time.Millisecond, 400 * time.Millisecond} {
			bubble(t, func(t *testing.T) {
				c, wires := backends(3).node(t, layout)
				random := rand.New(rand.NewPCG(1, 0))
				refused := 0
				for range 400 {
					for _, w := range wires {
						latency := time.Duration(random.Int64N(int64(5 * time.Millisecond)))
						if random.IntN(4) == 0 {
							latency = slowest
						}
						w.set(distant(latency/4, latency*3/4))
					}
					switch err := c.Mutex("n").TryDo(t.Context(), nothing); {
					case errors.Is(err, pawl.ErrHeld):
						refused++
					case err != nil && slowest < 100*time.Millisecond:
						t.Errorf("%s layout: %v", name, err)
					}
				}
				if refused > 0 {
					t.Errorf("%s layout, up to %v: ErrHeld in %d of 400 tries", name, slowest, refused)
				}
				time.Sleep(time.Second) // for the requests in flight
			})
		}
	}
}

// The members have voted for a request that has ended, and their responses are still on the way.
func TestVotesOfAnEndedRequestAreNoHolder(t *testing.T) {
	permit := func(r *driver.Request) { r.Kind, r.Limit = driver.Permits, 1 }
	mutex := func(*driver.Request) {}
	for _, c := range []struct {
		name        string
		first, next func(*driver.Request)
	}{{"mutex", mutex, mutex}, {"semaphore", permit, permit}, {"another kind", mutex, permit}} {
		bubble(t, func(t *testing.T) {
			d, wires := backends(3).process(t, nil)
			for _, w := range wires {
				w.set(slow(100 * time.Millisecond))
			}
			p, err := d.Enter(t.Context(), request(c.first))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), roundTrip)
			defer cancel()
			_, err = p.Try(ctx, 1)
			wantIs(t, "the first request", err, context.DeadlineExceeded)
			for _, w := range wires {
				w.set(healthy)
			}
			if _, _, _, err := try(t, d, request(c.next)); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		})
	}
}

// A refusal by a semaphore does not say which holder is the reason, so it may be a request that is still in flight.
func TestHeldSemaphoreIsBusyAfterAnEarlierTry(t *testing.T) {
	for _, members := range []int{3, 5} {
		bubble(t, func(t *testing.T) {
			q := backends(members)
			permit := func(r *driver.Request) { r.Kind, r.Limit, r.TTL = driver.Permits, 1, redlock.DefaultMaxTTL }
			holder, _ := q.process(t, nil)
			if _, _, _, err := try(t, holder, request(permit)); err != nil {
				t.Fatal(err)
			}
			d, wires := q.process(t, nil)
			random := rand.New(rand.NewPCG(1, 0))
			for range 200 {
				for _, w := range wires {
					latency := time.Duration(random.Int64N(int64(5 * time.Millisecond)))
					w.set(distant(latency, latency))
				}
				if _, _, _, err := try(t, d, request(permit)); !errors.Is(err, driver.ErrHeld) {
					t.Fatalf("%s%d members: got %v, want ErrHeld", testkit.ViolationIf(err == nil), members, err)
				}
			}
			time.Sleep(time.Second) // for the requests in flight
		})
	}
}

// Each call of a busy process finds requests of the others in flight.
func TestHeldSemaphoreIsBusyForConcurrentTries(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		permit := func(r *driver.Request) { r.Kind, r.Limit, r.TTL = driver.Permits, 2, redlock.DefaultMaxTTL }
		holder, _ := q.process(t, nil)
		for range 2 {
			if _, _, _, err := try(t, holder, request(permit)); err != nil {
				t.Fatal(err)
			}
		}
		d, wires := q.process(t, nil)
		for _, w := range wires {
			w.set(distant(10*time.Millisecond, 10*time.Millisecond))
		}
		impatient, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			for impatient.Err() == nil {
				ctx, cancel := context.WithTimeout(impatient, 5*time.Millisecond)
				if p, err := d.Enter(ctx, request(permit)); err == nil {
					p.Try(ctx, 1)
				}
				cancel()
			}
		})
		time.Sleep(50 * time.Millisecond)
		if _, _, _, err := try(t, d, request(permit)); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
		}
		stop()
		wg.Wait()
		time.Sleep(time.Second) // for the requests in flight
	})
}

// What no quorum came of is undone everywhere, also at members that took the request and never responded.
func TestPartialGrantsAreUndone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(5)
		d, wires := q.process(t, nil)
		for _, w := range wires[1:4] {
			w.set(mute)
		}
		if _, _, _, err := try(t, d, request()); err == nil {
			t.Fatal("VIOLATION: granted by two of five")
		}
		synctest.Wait()
		time.Sleep(5 * time.Second)
		if n := q.holds("n"); n != 0 {
			t.Errorf("after five seconds of undoing %d members have it", n) // they take requests, so the undo arrives
		}
	})
	bubble(t, func(t *testing.T) {
		q := backends(5)
		d, wires := q.process(t, nil)
		a, _ := get(t, d, func(r *driver.Request) { r.Name = "other" })
		for _, w := range wires[1:4] {
			w.set(mute)
		}
		time.AfterFunc(100*time.Millisecond, func() {
			for _, w := range wires[1:4] {
				w.set(silent) // from now on nothing arrives, no undo either
			}
		})
		try(t, d, request())
		time.Sleep(time.Second)
		if n := q.holds("n"); n == 0 {
			t.Fatal("nothing is left to be undone")
		}
		for _, w := range wires {
			w.set(healthy)
		}
		time.Sleep(3 * time.Second)
		if n := q.holds("n"); n != 0 {
			t.Errorf("three seconds after the members are back %d have it", n)
		}
		if err := d.Release(t.Context(), a, driver.End{}); err != nil {
			t.Error(err)
		}
	})
}

// A vote that comes after the quorum is kept, and knows the token; one that comes after the release is undone.
func TestLateVoteIsKeptOrUndone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		d, wires := q.process(t, nil)
		wires[2].set(slow(100 * time.Millisecond))
		h, g := get(t, d)
		last := g.Token + int64(g.Span) - 1
		time.Sleep(time.Second)
		if n := q.holds("n"); n != 3 {
			t.Fatalf("%d of 3 members have it a second later", n)
		}
		if n := wires[2].raises.Load(); n != 1 {
			t.Errorf("the late member was told the token %d times", n)
		}
		if err := d.Release(t.Context(), h, driver.End{Last: last}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		alone, _ := q[2].Share().Enter(t.Context(), request())
		if g, err := alone.Try(t.Context(), 1); err != nil || g.Token <= last {
			t.Errorf("VIOLATION: the late member goes on with token %d (%v) after %d", g.Token, err, last)
		}
	})
	bubble(t, func(t *testing.T) {
		q := backends(3)
		d, wires := q.process(t, nil)
		wires[2].set(slow(100 * time.Millisecond))
		h, _ := get(t, d)
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if n := q.holds("n"); n != 0 {
			t.Errorf("%d members have it after its release", n)
		}
	})
}

// A refusal is a response, so it must not make a member with many leftovers look silent.
func TestRefusalBecauseOfALeftoverIsNoOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d, wires := backends(3).process(t, nil)
		named := func(i int) driver.Request { return request(func(r *driver.Request) { r.Name = fmt.Sprint("n", i) }) }
		for _, w := range wires {
			w.set(slow(200 * time.Millisecond))
		}
		for i := range 100 {
			p, err := d.Enter(t.Context(), named(i))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err = p.Try(ctx, 1)
			cancel()
			wantIs(t, "an abandoned request", err, context.DeadlineExceeded)
		}
		for _, w := range wires {
			w.set(healthy)
		}
		var refused sync.WaitGroup
		refused.Go(func() { try(t, d, named(0)) })
		synctest.Wait()
		if _, _, _, err := try(t, d, named(100)); err != nil {
			t.Errorf("a free name: %v", err)
		}
		refused.Wait()
		time.Sleep(time.Second) // for the requests in flight
	})
}
