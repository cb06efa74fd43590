package holds

import (
	"context"
	"strconv"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// VotingLayout is a Layout with the shortcut Voting: one script acquires a hold for a quorum, stores its tokens and
// reports the server's incarnation.
type VotingLayout interface {
	// CanVote reports whether Vote serves r.
	CanVote(r *driver.Request) bool

	// Vote converts what Acquire has returned for one token. The request replies as vote_mutex.lua does for one.
	Vote(acquire server.Request, b *ballot.Ballot) server.Request
}

var _ ballot.Place = (*waiter)(nil)

// Vote is ballot.Place.
func (w *waiter) Vote(ctx context.Context, b *ballot.Ballot) (driver.Grant, error) {
	if l, ok := w.driver.layout.(VotingLayout); ok && l.CanVote(&w.req) && w.driver.server.Uses(server.Voting) {
		w.ballot = b
		defer func() { w.ballot = nil }()
	}
	return w.Try(ctx, 1)
}

// withBallot returns the request for a vote during Vote, and otherwise acquire.
func (w *waiter) withBallot(acquire server.Request) server.Request {
	if w.ballot == nil {
		return acquire
	}
	return w.driver.layout.(VotingLayout).Vote(acquire, w.ballot)
}

// decodeBallot sets the results of a vote, and returns its token. It returns any other reply as it is.
func (w *waiter) decodeBallot(reply string) (token string) {
	rest, ok := strings.CutPrefix(reply, "vote ")
	if !ok || w.ballot == nil {
		return reply
	}
	token, rest, _ = strings.Cut(rest, " ")
	last, rest, _ := strings.Cut(rest, " ")
	clock, info, _ := strings.Cut(rest, " ")
	if id, uptime, err := server.ParseIncarnation(info); err == nil {
		b := w.ballot
		b.Last, _ = strconv.ParseInt(last, 10, 64) // 0 leaves it a plain vote
		b.Clock, _ = strconv.ParseInt(clock, 10, 64)
		b.RunID, b.Uptime = id, uptime
	}
	return token
}
