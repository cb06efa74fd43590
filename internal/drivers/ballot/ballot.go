// Package ballot lets a member of a quorum do both rounds of an acquisition in one request. docs/internals/redlock.md
// explains why tokens still rise.
package ballot

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Place is an optional interface of a [driver.Place] whose tokens follow the backend's clock in microseconds.
type Place interface {
	// Vote is Try for one token. If it can, it also does Raise and Incarnation in the same atomic step. It sets the
	// results in b only with a grant.
	Vote(ctx context.Context, b *Ballot) (driver.Grant, error)
}

// Ballot holds the arguments and the results of [Place.Vote].
type Ballot struct {
	// Offer is the token that the quorum would like; 0: none. The member grants it only if it knows that it has stored
	// no token as large for the name, and if its clock has passed it. So any value is safe.
	Offer int64
	// Span is how many tokens the quorum needs.
	Span int

	Last   int64         // the member's later tokens are larger
	Clock  int64         // the member's, in microseconds since 1970
	RunID  string        // as from Incarnation
	Uptime time.Duration // as from Incarnation
}

// HasClock reports whether the member has set the results. Otherwise it has only done Try.
func (b *Ballot) HasClock() bool { return b.Last != 0 }

type quorumKey struct{}

// ForQuorum marks the context of the requests that a quorum sends to its members. The quorum outlasts the restart or the
// failover of a member by its own rules, so a member neither holds grants back nor waits for replicas by default.
func ForQuorum(ctx context.Context) context.Context { return context.WithValue(ctx, quorumKey{}, true) }

// InQuorum reports whether ctx has that mark.
func InQuorum(ctx context.Context) bool { return ctx.Value(quorumKey{}) != nil }
