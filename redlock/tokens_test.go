package redlock_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/ballot"
	"github.com/pawl-lock/pawl/redlock"
)

// scriptedVoter is a member, and its only place. It votes for its clock, or for an offer that its clock has passed.
type scriptedVoter struct {
	driver.Driver
	driver.Place
	behind      time.Duration // its clock
	takesOffers bool
	down        bool
}

func (s *scriptedVoter) Enter(context.Context, driver.Request) (driver.Place, error) {
	if s.down {
		return nil, driver.ErrNotDone
	}
	return s, nil
}

func (s *scriptedVoter) Vote(_ context.Context, b *ballot.Ballot) (driver.Grant, error) {
	b.Clock = time.Now().Add(-s.behind).UnixMicro()
	token := b.Clock
	if s.takesOffers && b.Offer != 0 {
		token = min(token, b.Offer)
	}
	b.Last = token + int64(b.Span) - 1
	b.RunID = fmt.Sprintf("%p", s)
	b.Uptime = time.Hour
	return driver.Grant{Sent: driver.Now(), TTL: time.Minute, Token: token, Span: 1}, nil
}

func (*scriptedVoter) Raise(context.Context, driver.Hold, int64) error        { return nil }
func (*scriptedVoter) Release(context.Context, driver.Hold, driver.End) error { return nil }
func (*scriptedVoter) Close() error                                           { return nil }

// A member that takes no offer may have lost the last token, and be the only voter that had it. If its clock is behind,
// only the other voter's clock keeps the next token above the lost one.
func TestTokenFollowsFastestVoterAfterLoss(t *testing.T) {
	for _, behind := range []time.Duration{300 * time.Millisecond, time.Hour} {
		members := []driver.Driver{&scriptedVoter{takesOffers: true}, &scriptedVoter{behind: behind},
			&scriptedVoter{down: true}}
		q := redlock.New(members, nil)
		defer q.Close()
		for i := range 3 {
			h := driver.Hold{Kind: driver.Exclusive, Name: "orders", ID: fmt.Sprint("client:", i), Permits: 1,
				TTL: redlock.DefaultMaxTTL}
			lost := time.Now().UnixMicro() - 1
			place, err := q.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
			if err != nil {
				t.Fatal(err)
			}
			g, err := place.Try(t.Context(), 1)
			if err != nil {
				t.Fatal(err)
			}
			if g.Token <= lost {
				t.Errorf("VIOLATION: with a clock %v behind, token %d follows %d", behind, g.Token, lost)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}
