package redlock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// A renewal restores the hold at the members that lost the hold or never had it, and tells them the token.
func TestRenewalRestoresTheHoldAtOtherMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(5)
		d, wires := q.process(t, nil)
		wires[3].set(refusing)
		wires[4].set(refusing)
		h, g := get(t, d)
		last := g.Token + int64(g.Span) - 1
		synctest.Wait() // the grant does not wait for the requests to the last two
		wires[3].Break(nil)
		wires[4].Break(nil)
		if n := q.holds("n"); n != 3 {
			t.Fatalf("%d of 5 members have it", n)
		}
		refilled := func(want int) {
			t.Helper()
			if err := renew(t, d, h); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if n := q.holds("n"); n != want {
				t.Fatalf("%d members have it after a renewal, want %d", n, want)
			}
		}
		refilled(5)
		q[0].Expire("n")
		q[1].Wipe()
		refilled(5)
		// All the members that had it first lose it, one after the other: the token is known to the others.
		q[2].Wipe()
		refilled(5)
		if err := d.Release(t.Context(), h, driver.End{Last: last}); err != nil {
			t.Fatal(err)
		}
		for i, s := range q {
			p, _ := s.Share().Enter(t.Context(), request())
			if g, err := p.Try(t.Context(), 1); err != nil || g.Token <= last {
				t.Errorf("VIOLATION: member %d goes on with token %d (%v) after %d", i+1, g.Token, err, last)
			}
		}
	})
}

// A release that runs while a refill is under way leaves nothing.
func TestReleaseDuringARestoreLeavesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		d, wires := q.process(t, nil)
		h, _ := get(t, d)
		synctest.Wait()
		q[2].Expire("n")
		wires[2].set(slow(200 * time.Millisecond))
		if err := renew(t, d, h); err != nil {
			t.Fatal(err)
		}
		time.Sleep(250 * time.Millisecond) // the refill is at the member, its response on the way
		if n := q.holds("n"); n != 3 {
			t.Fatalf("%d members have it", n)
		}
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if n := q.holds("n"); n != 0 {
			t.Errorf("%d members have it after the release", n)
		}
	})
}

// A hold that was force-released at a majority does not come back by being restored.
func TestForceReleasedHoldIsNotRestored(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(5)
		d, wires := q.process(t, nil)
		operator, theirs := q.process(t, nil)
		h, _ := get(t, d)
		synctest.Wait()
		theirs[3].set(silent)
		theirs[4].set(silent)
		wires[0].set(refusing)
		if err := operator.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if err := renew(t, d, h); err == nil {
				t.Fatal("VIOLATION: a force-released hold was renewed")
			}
		}
		if n := q.holds("n"); n > 2 {
			t.Errorf("%d members have it again", n)
		}
	})
}
