package redlock_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redlock"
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

// The holder cannot reach one of the two members that granted the name to a rival, so it does not learn of its loss.
// Restoring its hold at the other would give it a majority again.
func TestHoldOfAMinorityIsNotRestored(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		h, _ := get(t, d)
		inject("Renew", requestLost, rs[2])
		q[1].Expire("n")
		q[2].Expire("n")
		rival, _ := q.relayed(t)
		between, _ := get(t, rival)
		check(t, rival.Release(t.Context(), between, driver.End{}))
		for range 3 {
			mustNotSucceed(t, "a renewal after another holder", renew(t, d, h))
			synctest.Wait()
		}
	})
}

// The holder is still queued at the third member, which becomes free when the hold has ended.
func TestEndedHoldAcquiresNoFurtherVote(t *testing.T) {
	for name, end := range map[string]func(*testing.T, quorum, *redlock.Driver, driver.Hold){
		"expired": func(_ *testing.T, _ quorum, _ *redlock.Driver, h driver.Hold) { time.Sleep(h.TTL) },
		"lost": func(t *testing.T, q quorum, d *redlock.Driver, h driver.Hold) {
			q[1].Expire("n")
			wantIs(t, "Renew", renew(t, d, h), driver.ErrNotHeld)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
				get(t, q[2])
				h, _ := get(t, d, waits)
				synctest.Wait()
				end(t, q, d, h)
				q[2].Expire("n")
				synctest.Wait()
				if q[2:].holds("n") > 0 {
					t.Error("VIOLATION: the hold has a new vote")
				}
			})
		})
	}
}

// The members still have the hold in each case.
func TestEndedHoldIsNotRenewed(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *redlock.Driver, []*relay, driver.Hold){
		"it was reported lost": func(t *testing.T, d *redlock.Driver, rs []*relay, h driver.Hold) {
			inject("Renew", func(context.Context, testkit.Call) error { return driver.ErrNotHeld }, rs[1:]...)
			wantIs(t, "Renew", renew(t, d, h), driver.ErrNotHeld)
		},
		"its release has failed": func(t *testing.T, d *redlock.Driver, rs []*relay, h driver.Hold) {
			inject("Release", requestLost, rs...)
			mustNotSucceed(t, "Release", d.Release(t.Context(), h, driver.End{}))
		},
		"its renewal was not confirmed": func(t *testing.T, d *redlock.Driver, rs []*relay, h driver.Hold) {
			inject("Renew", responseLost, rs...)
			time.Sleep(time.Second)
			mustNotSucceed(t, "Renew", renew(t, d, h))
			time.Sleep(h.TTL - time.Second)
		},
		"its renewal was sent a TTL ago": func(t *testing.T, d *redlock.Driver, rs []*relay, h driver.Hold) {
			inject("Renew", respondsAfter(roundTrip), rs...)
			check(t, renew(t, d, h))
			time.Sleep(h.TTL - roundTrip)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
				h, _ := get(t, d)
				end(t, d, rs, h)
				inject("Renew", nil, rs...)
				wantIs(t, "VIOLATION: the next renewal", renew(t, d, h), driver.ErrNotHeld)
			})
		})
	}
}

func TestRenewalAllowsForMembersWithFastClocks(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		h, _ := get(t, d)
		time.Sleep(time.Second)
		check(t, renew(t, d, h))
		time.Sleep(h.TTL + h.TTL/100)
		if n := q.holds("n"); n != len(q) {
			t.Errorf("VIOLATION: %d members keep the hold for 1 %% more than its TTL", n)
		}
	})
}

// A restarted member would vote again while the hold is still trusted.
func TestRenewalBeyondMaxTTLIsInvalid(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		h, _ := get(t, d)
		h.TTL = redlock.DefaultMaxTTL + time.Millisecond
		wantIs(t, "VIOLATION: Renew", renew(t, d, h), driver.ErrInvalid)
	})
}

func TestRenewalCountsOnlyMembersThatKnowTheToken(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Raise", requestLost, rs[2])
		h, _ := get(t, d)
		inject("Renew", notApplied, rs[0])
		mustNotSucceed(t, "a renewal at one member with the token", renew(t, d, h))
		inject("Raise", nil, rs[2])
		check(t, renew(t, d, h))
	})
}
