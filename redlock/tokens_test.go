package redlock_test

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/redlock"
)

// script is how a scriptedVoter responds.
type script struct {
	delay     time.Duration // of each response, beyond roundTrip
	behind    time.Duration // its clock
	declines  bool          // every offer
	resent    bool          // the response to a vote is that to a second copy, which has only the token
	down      bool
	restarted bool // a moment ago
	lateCopy  bool // it refuses an offer, and then votes for a late copy of that request
}

// scriptedVoter is a member, and its only place. It votes for its clock, or for an offer that its clock has passed.
type scriptedVoter struct {
	driver.Driver

	mu      sync.Mutex
	script  script
	refused int64 // the offer, with lateCopy
	raises  int
	holds   int // votes that were not released
}

// respond applies a request and waits for as long as its response takes.
func (s *scriptedVoter) respond(apply func()) error {
	s.mu.Lock()
	script := s.script
	if !script.down {
		apply()
	}
	s.mu.Unlock()
	time.Sleep(roundTrip + script.delay)
	if script.down {
		return driver.ErrNotDone
	}
	return nil
}

func (s *scriptedVoter) Enter(context.Context, driver.Request) (driver.Place, error) { return s, nil }

func (s *scriptedVoter) Try(ctx context.Context, span int) (driver.Grant, error) {
	return s.Vote(ctx, &ballot.Ballot{Span: span})
}

func (s *scriptedVoter) Vote(_ context.Context, b *ballot.Ballot) (driver.Grant, error) {
	g := driver.Grant{Sent: driver.Now(), TTL: time.Minute, Span: 1}
	var refusal error
	err := s.respond(func() {
		if s.script.lateCopy && s.refused == 0 {
			s.refused = b.Offer
			refusal = driver.ErrHeld
			return
		}
		s.holds++
		clock := time.Now().Add(-s.script.behind).UnixMicro()
		g.Token = cmp.Or(s.refused, clock)
		if !s.script.declines && b.Offer != 0 {
			g.Token = min(clock, b.Offer)
		}
		if !s.script.resent {
			b.Last, b.Clock = g.Token+int64(b.Span)-1, clock
			b.RunID, b.Uptime = fmt.Sprintf("%p", s), time.Hour
		}
		if s.script.restarted {
			b.RunID += " again"
			b.Uptime = 0
		}
	})
	return g, cmp.Or(err, refusal)
}

func (s *scriptedVoter) Raise(context.Context, driver.Hold, int64) error {
	return s.respond(func() { s.raises++ })
}

func (s *scriptedVoter) Release(ctx context.Context, _ driver.Hold, _ driver.End) error {
	return s.Leave(ctx)
}

func (s *scriptedVoter) Leave(context.Context) error { return s.respond(func() { s.holds-- }) }
func (*scriptedVoter) Close() error                  { return nil }

// scriptedQuorum is a quorum of three scriptedVoters.
type scriptedQuorum struct {
	*redlock.Driver
	voters [3]scriptedVoter
	cycles int
}

// newScriptedQuorum returns a quorum that has read the clocks of its members, which then follow the scripts.
func newScriptedQuorum(t *testing.T, scripts [3]script) *scriptedQuorum {
	q := &scriptedQuorum{}
	var members []driver.Driver
	for i, s := range scripts {
		q.voters[i].script.behind = s.behind
		members = append(members, &q.voters[i])
	}
	q.Driver = redlock.New(members, nil)
	t.Cleanup(func() { q.Close() })
	q.cycle(t)
	for i, s := range scripts {
		v := &q.voters[i]
		v.mu.Lock()
		v.script = s
		v.mu.Unlock()
	}
	return q
}

// cycle acquires and releases a mutex. It returns the token, how long the acquisition took, and the number of raises.
func (q *scriptedQuorum) cycle(t *testing.T) (token int64, took time.Duration, raises int) {
	t.Helper()
	q.cycles++
	h := driver.Hold{Kind: driver.Exclusive, Name: "orders", ID: fmt.Sprint("client:", q.cycles), Permits: 1,
		TTL: redlock.DefaultMaxTTL}
	place, err := q.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	g, err := place.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	took = time.Since(start)
	if err := q.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second / 2)
	for i := range q.voters {
		v := &q.voters[i]
		v.mu.Lock()
		raises += v.raises
		v.raises = 0
		if v.holds > 0 {
			t.Errorf("member %d still has its vote", i+1)
		}
		v.mu.Unlock()
	}
	return g.Token, took, raises
}

// The second member has lost the last token, and its clock is behind. The first never had that token, and the third is
// not among the first to vote. So only the first member's clock keeps the next token above the lost one.
func TestTokenFollowsFastestVoterAfterLoss(t *testing.T) {
	const behind = 3 * time.Millisecond
	down, distant := script{down: true}, script{delay: 5 * roundTrip, declines: true}
	for name, scripts := range map[string][3]script{
		"the key is missing":           {{}, {behind: behind, declines: true}, down},
		"the clock is far behind":      {{}, {behind: time.Hour, declines: true}, down},
		"the key was created again":    {{}, {behind: behind}, down},
		"a distant member declines":    {{}, {behind: behind}, distant},
		"the first vote is sent twice": {{resent: true}, {behind: behind, declines: true}, distant},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q := newScriptedQuorum(t, scripts)
				lost := time.Now().UnixMicro() - 1
				if token, _, _ := q.cycle(t); token <= lost {
					t.Errorf("VIOLATION: token %d follows %d", token, lost)
				}
			})
		})
	}
}

func TestSecondRoundWaitsBrieflyForUnanimousOffer(t *testing.T) {
	const tenth = roundTrip / 10
	for name, c := range map[string]struct {
		third  script
		took   time.Duration
		raises int
	}{
		"all take it":              {script{}, roundTrip, 0},
		"a clock is behind":        {script{behind: 300 * time.Millisecond}, roundTrip, 0},
		"one is a little later":    {script{delay: 4 * tenth}, 14 * tenth, 0},
		"one is in the next round": {script{delay: 8 * tenth}, 18 * tenth, 2},
		"one is distant":           {script{delay: 5 * roundTrip}, 25 * tenth, 2},
		"one declines":             {script{delay: -tenth, declines: true}, 2 * roundTrip, 2},
		"one is down":              {script{delay: 5 * roundTrip, down: true}, 2 * roundTrip, 2},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q := newScriptedQuorum(t, [3]script{2: c.third})
				q.cycle(t) // shows that a member is down
				if _, took, raises := q.cycle(t); took != c.took || raises != c.raises {
					t.Errorf("the acquisition took %v and %d raises, want %v and %d", took, raises, c.took, c.raises)
				}
			})
		})
	}
}

// As in TestTokenFollowsFastestVoterAfterLoss, only the first member's clock is above the lost token.
func TestVoteForALateCopyOfAnOfferIsNoProposal(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := newScriptedQuorum(t, [3]script{{lateCopy: true}, {behind: time.Hour, declines: true}, {down: true}})
		lost := time.Now().UnixMicro() - 1
		p, _, _, err := try(t, q, request(waits))
		wantIs(t, "the first attempt", err, driver.ErrHeld)
		if g, err := p.Try(t.Context(), 1); err == nil && g.Token <= lost {
			t.Errorf("VIOLATION: token %d follows %d", g.Token, lost)
		}
	})
}

// The third member may be the only one of the majority that knows the last token.
func TestGrantHasNoTokenIfANeededVoteHasNone(t *testing.T) {
	for _, failing := range []string{"Try", "Raise"} { // before and after a token was chosen
		withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
			inject(failing, requestLost, rs[1])
			inject("Try", grants(noToken), rs[2])
			if _, g := get(t, d); g.Token != 0 {
				t.Errorf("VIOLATION: the token %d rests on one member", g.Token)
			}
		})
	}
}

func TestOtherProcessDoesNotTakeASmallerProposalForTheToken(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		advanceTokens(t, q[0])
		inject("Try", respondsAfter(roundTrip), rs[2])
		h, granted := get(t, d)
		other, theirs := q.relayed(t)
		inject("Inspect", respondsAfter(time.Microsecond), theirs[0])
		record, err := other.Inspect(t.Context(), "n")
		check(t, err)
		if shown := record.Holds[0].Token; shown != 0 && shown != granted.Token {
			t.Errorf("Inspect shows the token %d for %d", shown, granted.Token)
		}

		inject("Attach", respondsAfter(roundTrip), theirs[1:]...)
		h.Token = 0
		g, err := attach(t, other, h)
		if err != nil || g.Token != granted.Token {
			t.Errorf("VIOLATION: Attach returns the token %d for %d: %v", g.Token, granted.Token, err)
		}
	})
}

// The process that attaches a hold does not know how many tokens were reserved with it.
func TestRenewalAfterAttachWritesAllTokensOfTheGrant(t *testing.T) {
	withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
		inject("Raise", requestLost, rs[2])
		r := request()
		p, err := d.Enter(t.Context(), r)
		check(t, err)
		g, err := p.Try(t.Context(), 1<<20)
		check(t, err)
		synctest.Wait()
		r.Token = g.Token
		other, _ := q.relayed(t)
		_, err = other.Attach(t.Context(), r)
		check(t, err)
		check(t, renew(t, other, r.Hold))
		synctest.Wait()

		q[2].Expire("n")
		last := g.Token + int64(g.Span) - 1
		if next, _ := get(t, q[2]); next.Token <= last {
			t.Errorf("VIOLATION: the third member continues with token %d after %d", next.Token, last)
		}
	})
}

// A member may give out the tokens after End.Last again.
func TestReleaseCoversTheTokenAtAMemberThatHasNotConfirmedIt(t *testing.T) {
	for _, by := range []string{"the holder", "another process"} {
		withRelays(t, func(t *testing.T, q quorum, d *redlock.Driver, rs []*relay) {
			inject("Raise", requestLost, rs[2])
			h, _ := get(t, d)
			synctest.Wait()
			if by != "the holder" {
				d, rs = q.relayed(t)
			}
			check(t, d.Release(t.Context(), h, driver.End{}))
			synctest.Wait()
			if last := rs[2].end.Last; last < h.Token {
				t.Errorf("VIOLATION: %s has released token %d with the last token %d", by, h.Token, last)
			}
		})
	}
}
