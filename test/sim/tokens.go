package sim

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// reservations is how far new names and failed attempts may move tokens ahead of the clocks, by about 1 ms each.
const reservations = 10 * time.Millisecond

// quorumTokens is what checkTokens knows of the grants of a Redlock over Redis. Package workload sees only leases, and
// must excuse a lower token for a whole TTL after a loss of data.
type quorumTokens struct {
	reserved time.Time                 // as far as the clocks and the spans of all grants have moved the tokens
	mutexes  map[string][]grantedToken // by name
}

type grantedToken struct {
	token  int64
	passed time.Time // all members' clocks have passed it by then, unless they are stepped
}

// checkTokens aborts the run if a token is ahead of all clocks for no reason, or if that of a mutex is not above one that
// the clocks should have passed before it was requested. No loss of data excuses either.
func (w *world) checkTokens(h *hold, requested time.Time) {
	if !w.backend.quorum || !is[*redisServer](w.servers[0]) || w.program.Uses("step-clock") {
		return
	}
	token, name := h.grant.Token, h.request.Name
	var limit time.Time
	var earlier []grantedToken
	w.update(func() {
		q := &w.tokens
		if fastest := time.Now().Add(maxSkew(w.program)); fastest.After(q.reserved) {
			q.reserved = fastest
		}
		q.reserved = q.reserved.Add(time.Duration(h.grant.Span) * time.Microsecond)
		limit = q.reserved.Add(reservations)
		if h.request.Kind != driver.Exclusive {
			return
		}
		if q.mutexes == nil {
			q.mutexes = map[string][]grantedToken{}
		}
		earlier = q.mutexes[name]
		q.mutexes[name] = append(earlier, grantedToken{token, limit})
	})
	if lead := time.UnixMicro(token).Sub(limit); lead > 0 {
		w.runner.Abort("token-lead", "the token %d of %s is %v too far ahead of the clocks", token, name, lead)
	}
	for _, x := range earlier {
		if token <= x.token && x.passed.Before(requested) {
			w.runner.Abort("token-loss", "the token %d of %s follows %d", token, name, x.token)
			return
		}
	}
}

// checkShownToken aborts the run if Inspect shows another token for a hold than the one that it was granted before that
// call began. After a fault, a late copy of a request may have created the hold again.
func (w *world) checkShownToken(shown driver.Hold, began workload.Moment) {
	if shown.Token == 0 || len(w.program.Faults) > 0 {
		return
	}
	var ledgers []*ledger
	w.update(func() { ledgers = w.ledgers })
	for _, l := range ledgers {
		l.update(func(workload.Moment) {
			h := l.latestLocked(shown.ID)
			if h != nil && !h.attached && h.granted < began && h.ended == 0 && h.grant.Token != shown.Token {
				w.runner.Abort("token-shown", "Inspect shows the token %d for %s, which was granted %d", shown.Token,
					shown.ID, h.grant.Token)
			}
		})
	}
}
