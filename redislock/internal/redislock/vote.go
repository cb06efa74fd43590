package redislock

import (
	"strconv"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/redislock/internal/holds"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

var voteMutex = server.LoadWithHead(files, "acquire_mutex", "vote_mutex").Granting().WithBackups().WithClock().Mergeable(2)

var _ holds.VotingLayout = (*layout)(nil)

// CanVote reports whether vote_mutex.lua serves r.
func (l *layout) CanVote(r *driver.Request) bool {
	return r.Kind == driver.Exclusive && !l.redisson && l.opts.Replicas <= 0
}

// Vote encodes the arguments of vote_mutex.lua.
func (l *layout) Vote(acquire server.Request, b *ballot.Ballot) server.Request {
	id, ttl, wait, who := acquire.Args[0], acquire.Args[1], acquire.Args[2], acquire.Args[3]
	acquire.Script = voteMutex
	acquire.Args = []string{id, strconv.FormatInt(b.Offer, 10), strconv.Itoa(b.Span), ttl, wait, who}
	return acquire
}
