package redlock_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redlock"
)

func TestUnconfirmedVoteDoesNotCount(t *testing.T) {
	for _, method := range []string{"Raise", "Incarnation"} {
		withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
			inject(method, requestLost, rs[1:]...)
			wantSays(t, mustNotGrant(t, d), errCut.Error())
		})
	}
}

func TestVoteThatIsGoneBeforeItsConfirmationDoesNotCount(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Try", notApplied, rs[2])
		inject("Raise", arrivesAfter(roundTrip), rs[1])
		time.AfterFunc(roundTrip/2, func() { q[1].Expire("n") })
		wantSays(t, mustNotGrant(t, d), "gone before it was confirmed")
	})
}

func TestExpiredVotesGrantNothing(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Try", grants(func(g *driver.Grant) { g.TTL = roundTrip }), rs...)
		wantSays(t, mustNotGrant(t, d), "longer than the TTL")
	})
}

// A waiter keeps the first member's vote between two attempts, and that member loses it meanwhile.
func TestKeptVoteIsConfirmedAgain(t *testing.T) {
	for name, delay := range map[string]time.Duration{"confirmed": 0, "its confirmation is in flight": 10 * roundTrip} {
		t.Run(name, func(t *testing.T) {
			withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
				advanceTokens(t, q[0]) // so that both attempts choose the same token
				get(t, q[2])
				inject("Raise", respondsAfter(delay), rs[0])
				inject("Raise", requestLost, rs[1])
				p, _, _, err := try(t, d, request(waits))
				wantIs(t, "the first attempt", err, driver.ErrHeld)

				inject("Try", notApplied, rs[1])
				q[0].Expire("n")
				q[2].Expire("n")
				_, err = p.Try(t.Context(), 10)
				mustNotSucceed(t, "an attempt with one vote", err)
			})
		})
	}
}

func TestRepeatedTryDoesNotReturnAnExpiredHold(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		p, _, g, err := try(t, d, request())
		check(t, err)
		time.Sleep(g.TTL)
		_, err = p.Try(t.Context(), 10)
		mustNotSucceed(t, "a Try after the expiry", err)
		wantIs(t, "that Try", err, driver.ErrNotDone)
	})
}

func TestAttemptWithAVoteInFlightHasAnUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(5)
		d, rs := q.relayed(t)
		get(t, q[0])
		inject("Try", respondsAfter(roundTrip), rs[1])
		inject("Try", notApplied, rs[2:]...)
		inject("Try", respondsAfter(roundTrip/2), rs[0]) // The refusal ends the attempt.
		if err := mustNotGrant(t, d); errors.Is(err, driver.ErrNotDone) {
			t.Errorf("a member has voted, but the attempt counts as not applied: %v", err)
		}
	})
}

// getAtSecondAttempt acquires a hold after an attempt for which only the first member voted, so that it is sent a release.
// between runs before the second attempt.
func getAtSecondAttempt(t *testing.T, d *redlock.Driver, rs []*relay, between func(),
	changes ...func(*driver.Request)) driver.Hold {
	t.Helper()
	inject("Try", notApplied, rs[1:]...)
	p, h, _, err := try(t, d, request(changes...))
	mustNotSucceed(t, "an attempt with one vote", err)
	inject("Try", nil, rs[1:]...)
	between()
	g, err := p.Try(t.Context(), 10)
	check(t, err)
	h.Token, h.TTL = g.Token, g.TTL
	return h
}

func TestVoteWithAPendingReleaseDoesNotCount(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Release", requestLost, rs[0])
		h := getAtSecondAttempt(t, d, rs, synctest.Wait)
		inject("Renew", notApplied, rs[1])
		mustNotSucceed(t, "Renew", renew(t, d, h))
		inject("Attach", notApplied, rs[1])
		_, err := attach(t, d, h)
		mustNotSucceed(t, "Attach", err)
	})
}

// A late copy of the release could delete the new vote.
func TestMemberDoesNotVoteAgainAfterAnAmbiguousRelease(t *testing.T) {
	for name, c := range map[string]struct {
		method string
		fault  testkit.Fault
	}{
		"it was repeated": {"Release", requestLost},
		"it had no token": {"Try", grants(noToken)},
	} {
		t.Run(name, func(t *testing.T) {
			withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
				inject(c.method, c.fault, rs[0])
				h := getAtSecondAttempt(t, d, rs, func() {
					inject(c.method, nil, rs[0])
					time.Sleep(time.Second)
				})
				check(t, renew(t, d, h))
				synctest.Wait()
				if q[:1].holds("n") > 0 {
					t.Error("VIOLATION: the member has voted again")
				}
			})
		})
	}
}

// With majorities of two, three members would admit three holders of two permits.
func TestPermitNeedsMoreThanAMajority(t *testing.T) {
	limit := func(n int) func(*driver.Request) {
		return func(r *driver.Request) { r.Kind, r.Limit = driver.Permits, n }
	}
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		h, _ := get(t, d, limit(2))
		other, theirs := q.relayed(t)
		for _, method := range []string{"Try", "Renew", "Attach"} {
			inject(method, notApplied, rs[2], theirs[2])
		}
		mustNotSucceed(t, "Renew", renew(t, d, h))
		mustNotSucceed(t, "Renew in another process", renew(t, other, h))
		_, err := attach(t, other, h, limit(2))
		mustNotSucceed(t, "Attach", err)
		wantSays(t, mustNotGrant(t, other, limit(1)), "3 are needed") // The limit in use decides.
	})
}

// The first two members agree on a token, but the permit needs the third too.
func TestPermitLastsNoLongerThanAnyVoteThatItNeeds(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		advanceTokens(t, q[2])
		inject("Try", grants(func(g *driver.Grant) { g.TTL = time.Second }), rs[2])
		_, g := get(t, d, func(r *driver.Request) { r.Kind, r.Limit = driver.Permits, 2 })
		if g.TTL > time.Second {
			t.Errorf("VIOLATION: %v are trusted, but a vote lasts for a second", g.TTL)
		}
	})
}
