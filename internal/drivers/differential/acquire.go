package differential

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// enter makes a new request and its first attempt.
func (r *run) enter(ctx context.Context, s Step) *Difference {
	q := &request{number: len(r.requests) + 1, driver: s.Driver}
	id := fmt.Sprintf("%s:%d", r.clients[s.Driver], q.number)
	q.Request = driver.Request{
		Hold:   driver.Hold{Kind: s.Kind, Name: r.name, ID: id, Permits: max(s.Permits, 1), TTL: r.TTL},
		Limit:  s.Limit,
		Wait:   s.Wait,
		Who:    driver.Holder{Label: "differential"},
		Notify: func(driver.Signal) {},
	}
	if s.Kind == driver.Leader {
		q.Value = []byte(q.String())
	}
	what := s.Kind.String()
	if s.Kind == driver.Permits {
		what = fmt.Sprintf("%d of %d permits", q.Permits, q.Limit)
	}
	if s.Wait {
		what += ", waiting"
	}
	var err error
	q.place, err = r.Drivers[s.Driver].Enter(ctx, q.Request)
	r.record(err, "driver %d enters %v (%s)", s.Driver, q, what)
	if err != nil {
		return compare("Enter", err, nil)
	}
	r.requests = append(r.requests, q)
	return r.try(ctx, q, max(s.Tokens, 1))
}

// try makes one attempt, and ends the request as the client would if it is neither granted nor queued.
func (r *run) try(ctx context.Context, q *request, span int) *Difference {
	waiters := r.with(queued)
	wasQueued := q.status == queued
	g, err := q.place.Try(ctx, span)
	r.record(err, "%v tries for %d tokens", q, span)

	// Waiters keep a name's kind and limit in force while it has no holds, for as long as their positions last.
	limitUnknown := len(waiters) > 0 && r.model.Free() && q.Kind == driver.Permits
	othersWait := len(waiters) > 1 || len(waiters) == 1 && !wasQueued
	asked := q.Request
	asked.Wait = false
	if limitUnknown {
		asked.Limit = cmp.Or(g.Limit, q.Limit)
	}
	model := r.model
	model.Contents = r.model.Clone()
	_, want := model.Try(frozen, asked, 1, 0)

	if err == nil {
		r.model = model
		q.status = holding
		q.Token = g.Token
		q.span = g.Span
		q.validUntil = g.Sent.Add(g.TTL)
		return cmp.Or(compareExclusive("Try", nil, want), r.checkGrant(q, g, span))
	}
	mayRefuse := (othersWait || limitUnknown) && !errors.Is(want, driver.ErrDone)
	if !mayRefuse || !driverkit.IsAny(err, driver.ErrHeld, driver.ErrMismatch) {
		if d := cmp.Or(compare("Try", err, want), compareResults(err, want)); d != nil {
			return d
		}
	}
	switch {
	case q.Wait && errors.Is(err, driver.ErrHeld):
		q.status = queued
	case wasQueued:
		return r.leave(ctx, q)
	default:
		q.status = refused
	}
	return nil
}

// compareResults compares the results that two responses report of a Once that is done.
func compareResults(got, want error) *Difference {
	stored, ok := errors.AsType[*driver.DoneError](want)
	if !ok {
		return nil
	}
	if done, ok := errors.AsType[*driver.DoneError](got); !ok || !bytes.Equal(done.Value, stored.Value) {
		return violates("Try did not return the result that was stored")
	}
	return nil
}

// checkGrant checks the grant that q has just received, for a request of span tokens.
func (r *run) checkGrant(q *request, g driver.Grant, span int) *Difference {
	r.log = append(r.log, fmt.Sprintf("%v has %d tokens from %d", q, g.Span, g.Token))
	switch limit := cmp.Or(g.Limit, q.Limit); {
	case g.Span < 1 || g.Span > span:
		return differs("Grant.Span is not between 1 and the span that was requested")
	case q.Kind == driver.Permits && limit != r.model.Limit:
		return differs("the grant has a limit of %d, and the model %d", limit, r.model.Limit)
	}
	for _, earlier := range r.requests {
		conflicts := earlier.Kind.Family() == q.Kind.Family() && !(earlier.Kind.Shared() && q.Kind.Shared())
		if conflicts && earlier.lastToken != 0 && g.Token <= earlier.lastToken {
			return violates(TokenOrder)
		}
	}
	q.lastToken = g.Token
	return nil
}

func (r *run) leave(ctx context.Context, q *request) *Difference {
	err := q.place.Leave(ctx)
	r.record(err, "%v leaves", q)
	if err == nil {
		q.status = refused
	}
	return compare("Leave", err, nil)
}
