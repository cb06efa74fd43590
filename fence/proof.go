package fence

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Lease is what a guard needs to know about a lease; [*pawl.Lease] implements it. A guard must distinguish two holds
// that have the same token. For that it calls the method ID() string if the type has one, and otherwise Name.
//
// To claim with a name and a token that you have received from another process, implement Lease with an Err that
// returns nil.
type Lease interface {
	Name() string
	Token() int64
	Err() error // nil while the lease is held
}

// Proof is the fencing token and hold ID that a lease presents to a guard. It is plain data.
type Proof struct {
	Token int64  // positive
	Hold  string // 1 to MaxHold bytes of UTF-8 without NUL
}

// MaxHold is the maximum length of Proof.Hold in bytes. A longer ID is replaced by its hash.
const MaxHold = 255

// tokenAdvice names the options that decide whether a backend issues tokens.
const tokenAdvice = "set Tokens in the layout of a shared SQL table, or Fenced for plain or Redisson keys on Redis, " +
	"and do not set WithoutToken on a Redlock"

// Show validates a lease and returns its [Proof], for use in a guard of your own. It does not block. It returns
// [ErrStale] for a lease that is nil or has ended, and [ErrNoToken] for one without a token.
func Show(resource string, l Lease) (Proof, error) {
	if l == nil {
		return Proof{}, fmt.Errorf("fence: %q: %w: no lease", resource, ErrStale)
	}
	token := l.Token()
	if err := l.Err(); err != nil && l.Name() == "" { // a nil *pawl.Lease, whose error says more
		return Proof{}, fmt.Errorf("fence: %q: %w: %w", resource, ErrStale, err)
	} else if err != nil {
		return Proof{}, fmt.Errorf("fence: %q: %w: the lease has ended: %w", resource, ErrStale, err)
	}
	if token <= 0 {
		return Proof{}, fmt.Errorf("fence: %q: %w: %q: %s", resource, ErrNoToken, l.Name(), tokenAdvice)
	}

	hold := l.Name()
	if h, ok := l.(interface{ ID() string }); ok {
		hold = h.ID()
	}
	if hold == "" || len(hold) > MaxHold || !utf8.ValidString(hold) || strings.ContainsRune(hold, 0) {
		hold = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(hold)))
	}
	return Proof{token, strings.Clone(hold)}, nil
}

// Refused is for use in a guard of your own. Pass it err, the result of a claim with l, and it returns err unchanged.
// If err matches [ErrStale], Refused first reports the rejection to l, so that the observers of a [*pawl.Lease] see
// every rejected write.
func Refused(l Lease, err error) error {
	if r, ok := l.(interface{ Refused(error) }); ok && errors.Is(err, ErrStale) {
		r.Refused(err)
	}
	return err
}

// ErrStale reports that a newer holder has claimed the resource, or that the lease has ended or is nil. The caller must
// not write. If a newer holder has claimed the resource, the error is a [*StaleError].
var ErrStale = errors.New("stale token")

// ErrNoToken reports that the lease has no fencing token, because its backend does not issue any.
var ErrNoToken = errors.New("lease without a fencing token")

// StaleError reports a rejected token and the high-water mark that rejected it. It matches [ErrStale].
type StaleError struct {
	Resource string
	Token    int64 // what the caller presented
	Seen     int64 // the high-water mark; equal to Token if another hold has presented the same token
}

func (e *StaleError) Error() string {
	if e.Token == e.Seen {
		return fmt.Sprintf("fence: %q: stale token %d: another hold has presented the same token", e.Resource, e.Token)
	}
	return fmt.Sprintf("fence: %q: stale token %d: the high-water mark is %d", e.Resource, e.Token, e.Seen)
}

// Is makes the error match [ErrStale].
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// mark is a resource's high-water mark: the newest exclusive claim, and the largest token of the shared ones.
type mark struct {
	Proof
	shared int64
}

// raise returns the high-water mark after the claim p, or a *StaleError.
func (m mark) raise(resource string, p Proof, shared bool) (mark, error) {
	newer := p.Token > m.Token || p == m.Proof
	switch {
	case shared && newer:
		m.shared = max(m.shared, p.Token)
	case shared:
		return m, &StaleError{Resource: resource, Token: p.Token, Seen: m.Token}
	case newer && p.Token >= m.shared:
		m.Proof = p
	default:
		return m, &StaleError{Resource: resource, Token: p.Token, Seen: max(m.Token, m.shared)}
	}
	return m, nil
}
