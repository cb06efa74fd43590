package sim

import (
	"slices"
	"sync"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// votes records what the members of a Redlock have applied, to check that each success of the quorum rests on enough of
// them. Callers would notice a missing vote only after several further faults. A nil *votes checks nothing.
type votes struct {
	world *world

	mu      sync.Mutex
	applied map[ballot][]vote
	emptied map[int][]workload.Moment // by member
}

// ballot is one hold at one member.
type ballot struct {
	id     string
	member int
}

// vote is a request that a member has applied.
type vote struct {
	action action
	token  int64 // that it has proposed, or was raised to
	at     workload.Moment
}

type action int

const (
	proposed action = iota
	raised
	extended // by Renew or Attach
	stored   // a result or a minimum hold
)

func newVotes(w *world) *votes {
	return &votes{world: w, applied: map[ballot][]vote{}, emptied: map[int][]workload.Moment{}}
}

func (v *votes) record(id string, member int, a action, token int64) {
	if v == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	b := ballot{id, member}
	v.applied[b] = append(v.applied[b], vote{a, token, v.world.runner.Now()})
}

func (v *votes) recordEmptied(member int) {
	if v == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.emptied[member] = append(v.emptied[member], v.world.runner.Now())
}

// checkGrant: enough members have proposed no more than the token, and have then stored the last reserved one.
func (v *votes) checkGrant(h *hold, began workload.Moment) {
	v.require(h.request, "granted", func(member int, applied []vote) bool {
		first := slices.IndexFunc(applied, func(x vote) bool { return x.action == proposed && x.token <= h.grant.Token })
		return first >= 0 && v.knowsLocked(member, applied[first:], h, began)
	})
}

// checkRenewal: enough members have extended the hold during the call, and know its last token.
func (v *votes) checkRenewal(h *hold, began workload.Moment) {
	v.require(h.request, "renewed", func(member int, applied []vote) bool {
		return extendedSince(applied, began) && v.knowsLocked(member, applied, h, began)
	})
}

// checkAttach: enough members have extended the hold during the call.
func (v *votes) checkAttach(h *hold, began workload.Moment) {
	v.require(h.request, "attached", func(_ int, applied []vote) bool { return extendedSince(applied, began) })
}

// checkKept: a majority has stored the result or the minimum hold.
func (v *votes) checkKept(h driver.Hold) {
	v.require(driver.Request{Hold: h}, "kept", func(_ int, applied []vote) bool {
		return slices.ContainsFunc(applied, func(x vote) bool { return x.action == stored })
	})
}

func extendedSince(applied []vote, since workload.Moment) bool {
	return slices.ContainsFunc(applied, func(x vote) bool { return x.action == extended && x.at > since })
}

// knowsLocked reports whether a member has stored the last token of h, and had not lost it by a moment.
func (v *votes) knowsLocked(member int, applied []vote, h *hold, by workload.Moment) bool {
	last := h.grant.Token + int64(h.grant.Span) - 1
	return slices.ContainsFunc(applied, func(x vote) bool {
		lost := slices.ContainsFunc(v.emptied[member], func(at workload.Moment) bool { return x.at < at && at < by })
		return x.action == raised && x.token >= last && !lost
	})
}

// require aborts the run unless so many members support r that no other set of holders can have as many.
func (v *votes) require(r driver.Request, outcome string, supports func(member int, applied []vote) bool) {
	if v == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	members, supporters := len(v.world.servers), 0
	for member := range members {
		if supports(member, v.applied[ballot{r.ID, member}]) {
			supporters++
		}
	}
	holders := 1
	if r.Kind == driver.Permits {
		holders = max(r.Limit, 1)
	}
	if supporters*(holders+1) <= members*holders {
		v.world.runner.Abort("votes", "%v %s is %s with the support of %d of %d members", r.Kind, r.ID, outcome,
			supporters, members)
	}
}
