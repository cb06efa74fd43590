package exercise

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

const (
	raceRounds    = 140 // of all kinds together
	minRaceRounds = 2   // of each kind, however long they take
	raceTime      = 6 * time.Second
	raceNames     = 3 // of each kind. Only the first round on a name races to create it, but each name may leave a record
)

var errNoWinner = errors.New("too few races had a winner")

// tryRace lets all clients request a free lock at the same moment, many times. A server that checks and writes in
// separate steps then admits too many.
func tryRace(ctx context.Context, a *attempt) error {
	var names [raceNames]string
	for i := range names {
		names[i] = a.newName()
	}
	var lastErr error
	end := driver.Now().Add(raceTime)
	for round := range raceRounds / len(a.kinds) {
		if round >= minRaceRounds && driver.Now() > end {
			break
		}
		a.log = nil
		err := a.race(ctx, names[round%raceNames])
		if _, ok := errors.AsType[*problem](err); ok || driverkit.Permanent(err) || ctx.Err() != nil {
			return cmp.Or(err, context.Cause(ctx))
		}
		lastErr = cmp.Or(err, lastErr)
		if err := a.endRequests(ctx); err != nil {
			return err
		}
	}
	if a.rounds < minRaceRounds {
		return driverkit.Unavailable(cmp.Or(lastErr, errNoWinner))
	}
	return nil
}

// race runs one round, and counts it if somebody has won. Under contention a backend may fail some of the requests,
// and a quorum may refuse all of them.
func (a *attempt) race(ctx context.Context, name string) error {
	var racers [Clients]*contender
	for i := range racers {
		c := a.request(i, name, a.long)
		c.Permits = 1
		if i > 0 {
			c.Kind = rivalKind(a.kind)
		}
		if err := c.enter(ctx); err != nil {
			return err
		}
		racers[i] = c
	}
	var grants [Clients]driver.Grant
	var errs [Clients]error
	var wg sync.WaitGroup
	start := make(chan struct{})
	for i, c := range racers {
		wg.Go(func() {
			<-start
			grants[i], errs[i] = c.place.Try(ctx, 1)
		})
	}
	close(start)
	wg.Wait()

	holders := 0
	var failure error
	for i, c := range racers {
		err := c.tried(grants[i], errs[i])
		if err == nil && c.valid() {
			holders++
		}
		if !isResponse(err) {
			failure = err
		}
	}
	if holders > max(racers[0].Limit, 1) {
		return violation("too many clients got a lock that they requested at the same moment, so the server's steps " +
			"are not atomic")
	}
	if holders > 0 {
		a.rounds++
	}
	return failure
}
