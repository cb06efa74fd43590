package exercise

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// check is one behaviour that is tried.
type check struct {
	name        string
	kinds       []driver.Kind
	findsKinds  bool // it finds out which kinds the other checks can use
	needsTokens bool

	// run makes one attempt with one kind. It returns nil, a *problem, or the error that kept it from finishing.
	run func(context.Context, *attempt) error

	// passed says what was seen if all kinds have passed.
	passed func(*session, []verdict) string
}

var allKinds = []driver.Kind{
	driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader, driver.Once,
}

// stages lists the checks in order. Those of one stage mostly sleep, and run together.
var stages = [][]check{
	{{name: "acquisition", kinds: allKinds, findsKinds: true, run: tryAcquisition, passed: describeKinds}},
	{{name: "contention", kinds: allKinds, run: tryContention,
		passed: says("a held lock is refused to others, and is free after its release")}},
	{{name: "token order", kinds: allKinds, needsTokens: true, run: tryTokens,
		passed: says("each holder gets a larger fencing token than the one before")}},
	{{name: "notification", kinds: allKinds, run: tryNotification, passed: describeNotification}},
	{
		{name: "renewal", kinds: allKinds, run: tryRenewal, passed: says("a renewed lock stays held beyond its TTL")},
		{name: "expiry", kinds: allKinds, run: tryExpiry,
			passed: says("a lock that is not renewed passes to a waiter after its TTL, and not before")},
		{name: "once", kinds: []driver.Kind{driver.Once}, run: tryOnce, passed: describeOnce},
	},
	{{name: "race", kinds: allKinds, run: tryRace, passed: describeRace}},
	{{name: "random operations", kinds: allKinds, run: tryRandomPrograms,
		passed: says("every response is one that pawl's model allows")}},
}

func says(text string) func(*session, []verdict) string {
	return func(*session, []verdict) string { return text }
}

func namesOf(checks []check) (names []string) {
	for _, c := range checks {
		names = append(names, c.name)
	}
	return names
}

// tryAcquisition acquires and releases a free lock, and so finds out what the backend supports.
func tryAcquisition(ctx context.Context, a *attempt) error {
	ttl := longTTL
	holder, err := a.acquire(ctx, a.request(0, a.newName(), ttl))
	for errors.Is(err, driver.ErrInvalid) && ttl > time.Second { // A quorum has a maximum TTL.
		ttl /= 2
		holder, err = a.acquire(ctx, a.request(0, a.newName(), ttl))
	}
	if errors.Is(err, errors.ErrUnsupported) {
		a.note = brief(err)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.unsupported = append(a.unsupported, a.kind)
		return nil
	}
	if err != nil {
		return err
	}
	if err := holder.release(ctx, driver.End{}); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.kinds = append(a.kinds, a.kind)
	a.longTTL = min(a.longTTL, ttl)
	a.hasTokens = a.hasTokens || holder.Token != 0
	return nil
}

func describeKinds(s *session, _ []verdict) string {
	text := "acquired and released: " + nouns(s.kinds)
	if len(s.unsupported) > 0 {
		text += "; not supported: " + nouns(s.unsupported)
	}
	if !s.hasTokens {
		text += "; no fencing tokens"
	}
	return text
}

func describeNotification(_ *session, verdicts []verdict) string {
	if slices.ContainsFunc(verdicts, func(v verdict) bool { return v.note == polled }) {
		return "a waiter polls, and gets a lock that is released"
	}
	return "a waiter learns of a release, and gets the lock"
}

func describeOnce(s *session, _ []verdict) string {
	const text = "other clients get the result of a finished Once"
	if s.Skew > maxSkew {
		return text + "; with this skew, the end of its window was not awaited"
	}
	return text + ", until its window ends"
}

func describeRace(_ *session, verdicts []verdict) string {
	rounds := 0
	for _, v := range verdicts {
		rounds += v.rounds
	}
	return fmt.Sprintf("in %d races of %d clients for a free lock, it never had too many holders",
		rounds, Clients)
}
